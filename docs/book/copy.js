// Makes the copy button of a console session copy only its commands, without their prompts.

const PROMPT = '$ ';

document.addEventListener('click', (event) => {
  const button = event.target instanceof Element ? event.target.closest('.clip-button') : null;
  const session = button?.closest('pre')?.querySelector('code.language-console');
  if (!session) return;

  const commands = (session.textContent ?? '').split('\n').filter((line) => line.startsWith(PROMPT));
  const text = commands.map((line) => line.slice(PROMPT.length)).join('\n');

  // mdBook's own handler of this click starts the copy, and shows its confirmation.
  const replaceText = (/** @type {ClipboardEvent} */ copy) => {
    copy.clipboardData?.setData('text/plain', text);
    copy.preventDefault();
  };
  document.addEventListener('copy', replaceText);
  setTimeout(() => document.removeEventListener('copy', replaceText));
}, {capture: true});
