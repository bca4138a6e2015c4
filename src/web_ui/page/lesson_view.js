// Shows an open lesson's heading, transcript and controls, and the list of all lessons.

import {LESSONS} from './lessons.js';
import {fill, html} from './words.js';

/** @typedef {import('./lesson.js').Lesson} Lesson */

/** The address of the manual, if the page is published together with it. */
const MANUAL = document.documentElement.dataset.manual;

const element = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Returns a link to a lesson's chapter. Without a manual, it returns the chapter's path in the repository.
 * @param {Lesson} lesson
 */
function chapterReference({number, script: {chapter}}) {
  if (MANUAL === undefined) return html`docs/learn/${chapter.name}.md`;
  return html`<a href="${MANUAL}learn/${chapter.name}.html" target="_top">Chapter ${number}: ${chapter.title}</a>`;
}

/**
 * Lists the captions that the learner has seen. Each is a button that leads back to its picture.
 * @param {Lesson} lesson
 */
function showTranscript({steps, reached, position}) {
  const list = element('captions');
  const shown = list.innerHTML;
  const hadFocus = list.contains(document.activeElement);
  const items = steps.slice(0, reached + 1).map(({caption}, index) => html`<li><button data-step="${index}" aria-current="${index === position ? 'step' : 'false'}">${caption}</button></li>`);
  fill(list, html`${items}`);
  if (list.innerHTML === shown) return;

  // `scrollIntoView` would also scroll a page that embeds this one.
  const current = /** @type {HTMLElement} */ (list.children[position].firstElementChild);
  const lowest = current.offsetTop + current.offsetHeight + 8 - list.clientHeight;
  list.scrollTop = Math.min(Math.max(list.scrollTop, lowest), current.offsetTop);
  if (hadFocus) current.focus({preventScroll: true});
}

/** @param {Lesson} lesson */
export function showLesson(lesson) {
  const {number, script, steps, position, pathLengths} = lesson;
  fill(element('heading'), html`<h2>${script.title}</h2><p>Lesson ${number} of ${LESSONS.length} · ${chapterReference(lesson)}</p>`);
  showTranscript(lesson);
  fill(element('tally'), html`${script.tally && pathLengths.length > 0 && html`${script.tally}: <b>${pathLengths.join(' → ')}</b>`}`);

  // A disabled button would lose the focus.
  element('back').ariaDisabled = String(position === 0);
  element('next').ariaDisabled = String(lesson.isAtEnd);
  element('next').classList.toggle('main', !lesson.isAtEnd);
  element('next-lesson').classList.toggle('main', lesson.isAtEnd);
  element('next-lesson').hidden = number === LESSONS.length;
  element('play').textContent = lesson.isPlaying ? 'Pause' : 'Play';
  element('position').textContent = lesson.isReady ? `${position + 1} of ${steps.length}` : '';
  element('position').style.setProperty('--done', `${100 * position / Math.max(1, steps.length - 1)}%`);
}

/**
 * Returns the panel that lists all lessons.
 * @param {number | undefined} openNumber The number of the open lesson.
 */
export function lessonList(openNumber) {
  const items = LESSONS.map(({title}, index) => html`<li><button data-lesson="${index + 1}" aria-current="${index + 1 === openNumber ? 'page' : 'false'}"><b>${index + 1}</b>${title}</button></li>`);
  return html`<h2>Six lessons</h2><p class="plain">Each lesson has a store of its own, so your keys stay as they are.</p><ol id="lessons">${items}</ol>`;
}
