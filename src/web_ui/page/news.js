// What has happened between two states, in sentences. Each says only what the servers and the client have reported.

import {count} from './words.js';

export const seconds = (ms) => `${(ms / 1000).toFixed(1)} s`;

/** Whether the others can reach a server. */
export const isThere = (s) => s.process === 'up' && !s.is_cut;

/** The leader: of the servers that claim to lead, the one with the highest term. */
export const leader = ({servers}) =>
  servers.filter((s) => s.process === 'up' && s.status?.leader === s.node).reduce((best, s) => (best?.status.term > s.status.term ? best : s), null);

export class News {
  #before = null;
  /** The last leader, and its term. */
  #lead = {node: 0, term: 0};
  /** When the others lost a server, and how long its log was then. */
  #lost = new Map();
  #mistaken = 0;

  /** What has happened since the last call. */
  tell(now) {
    const before = this.#before, told = [];
    this.#before = now;
    if (before) now.servers.forEach((s, i) => told.push(...this.#server(before.servers[i], s, now)));
    told.push(...this.#leads(now));
    if (before) told.push(...this.#client(before.load, now.load));
    return told;
  }

  #server(was, s, now) {
    if (isThere(was) && !isThere(s)) this.#lost.set(s.node, {ms: now.ms, last: was.status?.last ?? 0});
    const n = s.node, isUp = s.process === 'up', end = this.#consequence(s, now), told = [];
    if (was.process !== s.process) {
      if (s.process === 'down') told.push(`${n} is down. ${end}`);
      else if (s.process === 'paused') told.push(`${n} is paused, and does not know it. ${end}`);
      else if (isUp && was.process === 'paused') told.push(`${n} continues as if nothing had happened.`);
      else if (isUp) told.push(`${n} is up again, with everything that is on its disk.`);
    }
    if (isUp && was.is_cut !== s.is_cut) told.push(s.is_cut ? `${n} is unplugged: it runs, but no other server can reach it. ${end}` : `${n} is plugged in again.`);
    const lead = leader(now), lost = this.#lost.get(n);
    if (lost && isThere(s) && lead && isThere(lead) && s.status.term === lead.status.term && s.status.applied >= lead.status.applied - 50) {
      this.#lost.delete(n);
      const missed = s.status.last - lost.last;
      if (missed > 0 && s !== lead) told.push(`${n} has caught up: ${lead.node} has sent it ${count(missed, 'entry', 'entries')} that it had missed.`);
    }
    return told;
  }

  /** What it means that the others cannot reach a server. */
  #consequence(s, {servers}) {
    const there = servers.filter(isThere).length;
    if (there * 2 <= servers.length) return `${there || 'None'} of ${servers.length} can be reached: that is not a majority, so nothing is written until another one is back.`;
    return s.node === this.#lead.node ? 'It was the leader: the others will notice, and elect another one.' : `${there} of ${servers.length} are a majority, so writes continue.`;
  }

  #leads(now) {
    const lead = leader(now), old = this.#lead, told = [];
    if (!lead) return told;
    const {node, status: {term}} = lead;
    if (term > old.term) {
      const lost = this.#lost.get(old.node);
      this.#lead = {node, term};
      if (!old.term) told.push(`${node} leads: it tells the others what to write into their logs.`);
      else if (lost && old.node !== node) told.push(`${old.node} was gone for ${seconds(now.ms - lost.ms)}, so ${node} asked for votes and got a majority: it leads term ${term}.`);
      else told.push(`${node} asked for votes and got a majority: it leads term ${term}.`);
    }
    const mistaken = now.servers.find((s) => s.process === 'up' && s.status?.leader === s.node && s.status.term < term);
    if (mistaken && this.#mistaken < mistaken.status.term) {
      this.#mistaken = mistaken.status.term;
      told.push(`${mistaken.node} believes that it still leads. But it cannot reach a majority, so it can commit nothing.`);
    }
    return told;
  }

  #client(was, load) {
    if (was.waiting_ms < 500 || load.answered === was.answered) return [];
    return [`The clients get answers again, after ${seconds(was.waiting_ms)}. ${load.lost ? `${load.lost} of their writes are lost!` : `Of ${count(load.answered, 'acknowledged write')}, none is lost.`}`];
  }
}
