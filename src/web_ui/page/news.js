// What has happened between two states, in sentences. Each says only what the servers and the client have reported.

import {count} from './words.js';

export const seconds = (ms) => `${(ms / 1000).toFixed(1)} s`;

/** Whether the others can reach a server. */
export const isThere = (s) => s.process === 'up' && !s.is_cut;

/** Whether a server's status is current. A server that does not reply keeps its last status. */
export const isCurrent = (s) => s.process === 'up' && s.is_fresh;

const isLeader = (s) => isCurrent(s) && s.status.role === 'leader';

/** The leader of the newest term that any server has reported, if that leader is running. */
export function leader({servers}) {
  const term = Math.max(...servers.map((s) => s.status?.term ?? 0));
  return servers.findLast((s) => isLeader(s) && s.status.term === term);
}

export class News {
  #before = null;
  /** The last leader, and its term. */
  #lead = {node: 0, term: 0};
  /** When the others lost a server, and how long its log was then. */
  #lost = new Map();
  #staleTerm = 0;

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
      if (s.process === 'down') told.push(`Server ${n} is down. ${end}`);
      else if (s.process === 'paused') told.push(`Server ${n} is paused: its process is frozen. ${end}`);
      else if (isUp && was.process === 'paused') told.push(`Server ${n} has resumed where it was paused.`);
      else if (isUp) told.push(`Server ${n} is up again, with everything that is on its disk.`);
    }
    if (isUp && was.is_cut !== s.is_cut) told.push(s.is_cut ? `Server ${n} is partitioned: it runs, but no other server can reach it. ${end}` : `The partition of server ${n} has healed.`);
    const lead = leader(now), lost = this.#lost.get(n);
    if (lost && isThere(s) && isCurrent(s) && lead && isThere(lead) && s.status.term === lead.status.term && s.status.applied >= lead.status.applied - 50) {
      this.#lost.delete(n);
      const missed = s.status.last - lost.last;
      if (missed > 0 && s !== lead) told.push(`Server ${n} has caught up: the leader has sent it ${count(missed, 'entry', 'entries')} that it had missed.`);
    }
    return told;
  }

  /** What it means that the others cannot reach a server. */
  #consequence(s, {servers}) {
    const there = servers.filter(isThere).length;
    if (there * 2 <= servers.length) return `No quorum (a majority) of the ${servers.length} servers can reach each other, so nothing can be committed, and no election starts.`;
    return s.node === this.#lead.node ? 'It was the leader. If the followers can still reach each other, they time out and hold an election.' : `${there} of ${servers.length} form a quorum (a majority), so writes continue.`;
  }

  #leads(now) {
    const lead = leader(now), old = this.#lead, told = [];
    if (!lead) return told;
    const {node, status: {term}} = lead;
    if (term > old.term) {
      const lost = this.#lost.get(old.node);
      const elected = `became a candidate, and a quorum's votes elected it leader for term ${term}.`;
      this.#lead = {node, term};
      const hasQuorum = isThere(lead) && now.servers.filter(isThere).length * 2 > now.servers.length;
      if (!old.term) told.push(hasQuorum ? `Server ${node} is the leader: it replicates its log to the followers.` : `Server ${node} was elected last, but it reaches no quorum (a majority), so nothing can be committed.`);
      else if (lost && old.node !== node) told.push(`After ${seconds(now.ms - lost.ms)} without server ${old.node}, server ${node} ${elected}`);
      else told.push(`Server ${node} ${elected}`);
    }
    const stale = now.servers.find((s) => isLeader(s) && s.status.term < term);
    if (stale && this.#staleTerm < stale.status.term) {
      this.#staleTerm = stale.status.term;
      told.push(`Server ${stale.node} is a stale leader: it has missed the start of term ${term}. Without a quorum, it can commit nothing.`);
    }
    return told;
  }

  #client(was, load) {
    if (was.waiting_ms < 500 || load.answered === was.answered) return [];
    return [`The clients get answers again, after ${seconds(was.waiting_ms)}. ${load.lost ? `${load.lost} of their writes are lost!` : `Of ${count(load.answered, 'acknowledged write')}, none is lost.`}`];
  }
}
