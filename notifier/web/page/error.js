// An error: two lines of it, "Show all" and "Copy".
import { element } from './dom.js';

const unfolded = new Set(); // texts

export function errorText(text) {
  const open = unfolded.has(text);
  return element('div', { class: open ? 'error open' : 'error' },
    element('p', {}, text),
    element('div', { class: 'actions' },
      element('button', { type: 'button', class: 'unfold', 'aria-expanded': String(open) }, open ? 'Show less' : 'Show all'),
      element('button', { type: 'button', class: 'copy' }, copied === text ? 'Copied' : 'Copy'),
      text.endsWith('… [cut]') && element('small', {}, 'This error was cut. Temporal\'s history has all of it.')));
}

/** Hides "Show all" where two lines are all. Call it after drawing. */
export function hideNeedlessButtons() {
  const texts = [...document.querySelectorAll('.error:not(.open) p')];
  const isWhole = texts.map(text => text.scrollHeight <= text.clientHeight + 1); // all reads before the writes: one layout
  texts.forEach((text, i) => text.parentNode.querySelector('.unfold').toggleAttribute('hidden', isWhole[i]));
}

let copied = '';

/** Changes when the user unfolds or copies an error, so that rows with errors are drawn again. */
export const state = () => `${copied} ${[...unfolded]}`;

/** Handles a click on a button of an error. */
export async function click(button) {
  const text = button.closest('.error').querySelector('p');
  if (button.classList.contains('unfold')) {
    if (!unfolded.delete(text.textContent)) unfolded.add(text.textContent);
    return;
  }
  try {
    await navigator.clipboard.writeText(text.textContent);
  } catch { // a page without HTTPS has no clipboard
    getSelection().selectAllChildren(text);
    if (!document.execCommand('copy')) return;
  }
  copied = text.textContent;
  setTimeout(() => { copied = ''; }, 1500);
}
