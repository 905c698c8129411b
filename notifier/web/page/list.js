// The list of workflows, with its filters.
import { $, element, update, updateRows } from './dom.js';
import { address, ago, badge, elapsed, isFailure, moment, now, parameters, sentence, statuses } from './words.js';

const { namespace } = document.documentElement.dataset;
const defaultLimit = 200; // of the server

const sectionsOf = parts => [0, 1, 2].map(i => parts.get(`section ${i}`)).filter(Boolean);

/** The id in the first row; undefined if there is none. */
export const first = parts => sectionsOf(parts)[0]?.ids[0];

/** @param {Map<string, object>} parts of the server's list */
export function show(parts) {
  const selected = parameters().get('workflow');
  const sections = sectionsOf(parts);
  const tabStop = parts.has(`row ${selected}`) ? selected : first(parts); // the arrow keys reach the others
  updateRows($('list'), sections.map(({ title }) => ({
    key: title,
    inputs: [],
    draw: () => element('section', { 'data-key': title }, element('h2', {}), element('ul', {}), element('div', {})),
  })));
  sections.forEach(({ title, total, more, ids }, i) => {
    const [heading, rows, footer] = $('list').children[i].children;
    update(heading, title, ' ', element('span', {}, String(total)));
    updateRows(rows, ids.map(id => {
      const workflow = parts.get(`row ${id}`);
      return {
        key: id,
        inputs: [workflow, location.search, id === tabStop, workflow.ended ? ago(workflow.ended) : Math.floor(now() / 1000)],
        draw: () => row(workflow, id === selected, id === tabStop),
      };
    }));
    update(footer, more > 0 && element('button', { type: 'button', class: 'more' }, `Show more (${more} left)`));
  });
  showFilters(parts.get('counts') ?? {});
  const id = parameters().get('search')?.trim();
  update($('open'), id && element('a', { href: address({ workflow: id, view: '' }) }, `Open the workflow with the id ${id}`));
  update($('none'), sections.length ? [] : whyEmpty(parts.get('state')).map(line => element('p', {}, line)));
}

/** The value of the parameter limit that shows more rows. */
export const higherLimit = () => 2 * (Number(parameters().get('limit')) || defaultLimit);

/** The change of the address after a click on the button of a row that stands for several workflows. */
export function toggleFold(button) {
  if (button.ariaExpanded === 'false') return { unfold: button.dataset.fold };
  const selected = parameters().get('workflow'); // a selected workflow keeps its fold open
  return { unfold: '', workflow: selected && button.parentNode.dataset.key };
}

function row(workflow, selected, tabStop) {
  const { workflow_id: id, workflow_type: type, status, started, ended, trouble, children, depth, same, fold, unfolded } = workflow;
  const facts = trouble
    ? [element('span', { class: isFailure(status) || ended ? status : 'WAITING' }, sentence(trouble, { link: false }))]
    : [started && moment(started), type && element('span', {}, type)];
  return element('li', { 'data-key': id, style: depth ? { '--depth': depth } : null },
    element('a', { href: address({ workflow: id, view: '' }), title: id, 'aria-current': selected && 'true', tabindex: tabStop ? '0' : '-1' },
      element('b', {}, element('bdi', {}, id)),
      badge(status),
      element('small', { class: trouble && 'trouble' }, facts),
      element('span', { class: 'elapsed' }, trouble && ended ? ago(ended) : elapsed(workflow)),
      children && element('small', { class: 'children' }, children === 1 ? '1 child' : `${children} children`)),
    same && element('button', { type: 'button', class: 'same', 'data-fold': fold, 'aria-expanded': String(Boolean(unfolded)) },
      `${same} more ${status === 'UNKNOWN' ? 'in this state' : 'with this error'}`));
}

function whyEmpty(state) {
  if (state?.away && !state.workflows) return ['The workflows are in Redis, which is unavailable.'];
  if (!state?.loaded) return ['Loading…'];
  if (state.workflows) return ['No workflow matches.'];
  return [
    'No workflow is running' + (namespace ? ` in the namespace ${namespace}.` : '.'),
    'This page shows workflows whose workers have the plugin: while they run, for 15 minutes after their end, and for a day if they fail.',
    'If one is missing, check that its workers use the same Redis and namespace as this page. ' +
      'The command temporal-redis doctor shows what is in Redis.',
  ];
}

for (const [status, name] of [['', 'All'], ...Object.entries(statuses)]) {
  const input = element('input', { type: 'radio', name: 'status' });
  input.value = status;
  $('filters').append(element('label', {}, input, name, element('b', {})));
}

function showFilters(counts) {
  const chosen = parameters().get('status')?.toUpperCase() ?? '';
  for (const label of $('filters').querySelectorAll('label')) {
    const { control } = label;
    control.checked = control.value === chosen;
    label.classList.toggle('zero', control.value !== '' && !counts[control.value]);
    update(label.lastChild, String(counts[control.value] ?? 0));
  }
}

$('list').addEventListener('keydown', event => {
  const links = [...$('list').querySelectorAll('a')];
  const at = links.indexOf(document.activeElement);
  const next = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: links.length - 1 }[event.key];
  if (next === undefined) return;
  event.preventDefault();
  links[next]?.focus();
});
