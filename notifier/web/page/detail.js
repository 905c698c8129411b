// One workflow: its facts, its failure, and its tasks and children on a time axis.
import { $, element, update, updateRows } from './dom.js';
import { errorText, hideNeedlessButtons, state as errorState } from './error.js';
import { address, addressOfLimit, badge, duration, elapsed, isFailure, moment, now, sentence, statuses } from './words.js';

const { namespace, temporalUi } = document.documentElement.dataset;

/** @param {Map<string, object>} parts of the server's workflow */
export function show(id, parts) {
  const head = parts.get('head') ?? { problem: 'Loading…', tasks: 0 };
  update($('name'), id);
  update($('message'), head.problem);
  update($('facts'), head.problem ? [] : facts(head));
  update($('details'), head.details);
  update($('reason'), reason(head));
  const tasks = Array.from({ length: head.tasks }, (_, i) => parts.get(`task ${i}`));
  const children = [...parts].filter(([name]) => name.startsWith('child ')).map(([, child]) => child);
  children.sort((a, b) => Date.parse(a.started) - Date.parse(b.started) || a.workflow_id.localeCompare(b.workflow_id));
  const spans = [...tasks.flatMap(task => task.spans ?? []), ...children.flatMap(spansOfChild)];
  const axis = axisOf(head, spans);
  $('tasks').hidden = !tasks.length && !children.length;
  $('tasks').style.setProperty('--step', percent(axis.step, axis));
  update($('axis'), axis.ticks.map(at => element('span', { style: { left: percent(at, axis) } }, tickText(at, axis))));
  const batch = parts.get('batch');
  update($('batch'), batch ? progressOf(batch, head) : []);
  updateRows($('tasks').tBodies[0], rowsOf(head, batch, tasks, children, axis));
  const used = new Set(spans.map(kind));
  update($('legend'),
    Object.keys(patterns).filter(key => used.has(key)).map(key => element('span', {}, element('i', { class: key }), patterns[key])),
    head.more_children && element('span', {}, `${head.more_children} more children are not shown.`),
    head.incomplete && element('span', {}, 'Older events are no longer in Redis, so bars may begin too late.'));
  hideNeedlessButtons();
}

function facts(head) {
  const { workflow_id: id, run_id: run, workflow_type: type, parent_id: parent, status, started, ended } = head;
  const fact = (key, ...content) => element('span', { 'data-key': key }, ...content);
  return [
    badge(status),
    type && fact('type', type),
    parent && fact('parent', 'child of ', element('a', { href: address({ workflow: parent }) }, parent)),
    started && fact('started', 'started ', moment(started)),
    temporalUi && run && element('a', { href: pageOf(id, run), rel: 'noreferrer' }, 'Open in Temporal'),
    started && fact('elapsed', ended ? 'took ' : 'for ', elapsed(head)), // last, since its width changes
  ];
}

function pageOf(id, run) {
  const path = ['namespaces', namespace, 'workflows', id, run, 'history'].map(encodeURIComponent).join('/');
  return `${temporalUi.replace(/\/+$/, '')}/${path}`;
}

/** Why the workflow has failed, or is stuck. The note has the cause, and the whole error follows if it has more. */
function reason({ status, note, error, failed_task: task, limit }) {
  if (!note) return [];
  const link = limit && 'limits' in document.documentElement.dataset &&
    element('a', { href: addressOfLimit(limit) }, limit.startsWith('account:') ? 'Show the account' : 'Show the limit');
  if (!isFailure(status)) return element('p', { class: 'notice' }, sentence(note), link);
  const verb = { FAILED: 'failed', TIMED_OUT: 'timed out', FAILING: 'keeps failing' }[status];
  const cause = task ? note.text.replace(`${task}: `, '') : note.text;
  const at = error?.indexOf(cause);
  const showsCause = !(at >= 0 && at < 40); // unless the error begins with it
  return element('div', { class: 'failure' },
    element('b', {}, `${task ?? 'The workflow'} ${verb}`),
    showsCause && element('div', { class: 'cause' }, sentence({ ...note, text: cause })),
    error && !(showsCause && cause.includes(error)) && errorText(error));
}

// ---- The time axis

const seconds = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14400, 28800, 86400];
const steps = [10, 20, 50, 100, 200, 500, ...seconds.map(s => s * 1000)];

/** Divides the time of a workflow by round steps. All is in ms; open spans end at end. */
function axisOf({ started, ended }, spans) {
  const end = ended ? Date.parse(ended) : now();
  const begin = spans.reduce((first, span) => Math.min(first, Date.parse(span.from)), started ? Date.parse(started) : end);
  const ms = spans.reduce((last, span) => Math.max(last, span.to ? Date.parse(span.to) : 0), end) - begin;
  const step = steps.find(step => ms / step <= 5) ?? Math.ceil(ms / 5 / 86_400_000) * 86_400_000;
  const count = Math.max(Math.ceil(ms / step), 1);
  return { begin, end, step, length: count * step, ticks: Array.from({ length: count }, (_, i) => i * step) };
}

const percent = (ms, axis) => `${(100 * ms / axis.length).toFixed(2)}%`;

const units = [[86_400_000, 'd'], [3_600_000, 'h'], [60_000, 'm'], [1000, 's'], [1, 'ms']];

/** The label of a tick, in the unit of the step, so that it is short: '90s'. */
function tickText(at, axis) {
  const [ms, unit] = units.find(([ms]) => axis.step >= ms);
  return at ? `${at / ms}${unit}` : '0';
}

const lengthOf = (span, axis) => Math.max((span.to ? Date.parse(span.to) : axis.end) - Date.parse(span.from), 0);

const patterns = {
  PENDING: 'in the task queue', lock: 'waiting for a lock or limit', redis: 'waiting for Redis', held: 'waiting',
  RETRY: 'waiting for the next attempt', UNKNOWN: 'unknown',
};

/** The class of a span's pattern. */
function kind(span) {
  if (span.for) return { 'a lock': 'lock', Redis: 'redis' }[span.for] ?? 'held';
  return isFailure(span.status) ? 'RETRY' : span.outcome ?? span.status;
}

function bar(spans, axis) {
  const parts = spans.map(span => element('i', {
    class: kind(span),
    title: `${patterns[kind(span)] ?? statuses[kind(span)]}: ${duration(lengthOf(span, axis))}`,
    'data-attempt': span.status === 'RUNNING' && span.try > 1 && span.try,
    style: { left: percent(Date.parse(span.from) - axis.begin, axis), width: percent(lengthOf(span, axis), axis) },
  }));
  return element('div', { class: 'bar', 'aria-hidden': 'true' }, parts); // the other cells say the same
}

// ---- Batches

const openGroups = new Set(); // the keys of the folded rows that the user has opened

/** Opens or closes a folded row, after a click on its button. */
export function toggleGroup(button) {
  const { key } = button.closest('tr').dataset;
  if (!openGroups.delete(key)) openGroups.add(key);
}

function progressOf({ headline, finished, rate, groups }, { tasks }) {
  const finishedFirst = groups.toSorted((a, b) => barOrder.indexOf(a.status) - barOrder.indexOf(b.status));
  const bar = { class: 'shares', role: 'progressbar', 'aria-label': 'Finished tasks', 'aria-valuenow': finished, 'aria-valuemax': tasks };
  return [
    element('b', {}, headline),
    element('div', bar, finishedFirst.map(group => element('i', { class: group.status, style: { 'flex-grow': group.tasks.length } }))),
    element('small', {}, `${finished} of ${tasks} finished`, rate && `, ${rate} so far`),
  ];
}

const barOrder = ['SUCCESS', 'FAILED', 'TIMED_OUT', 'CANCELED', 'RUNNING', 'UNKNOWN', 'PAUSED', 'WAITING', 'PENDING'];

function groupRow({ status, note, tasks, waits_since: since, partial }, key) {
  const open = openGroups.has(key);
  return element('tr', { 'data-key': key, class: 'fold' },
    element('th', { scope: 'row' }, element('button', { type: 'button', class: 'group', 'aria-expanded': String(open) }, `${tasks.length} tasks`)),
    element('td', {}, note && element('small', { class: isFailure(status) && status }, note)),
    element('td', {}, badge(status)),
    element('td', {}),
    element('td', {}),
    element('td', {}, since && element('div', {}, bounded(duration(now() - Date.parse(since), true), partial), element('small', {}, 'the longest'))));
}

/** A time of which only a part may be known. */
const bounded = (text, partial) => partial ? `>${text}` : text;

// ---- The rows

/** The rows of the table, for updateRows. Only those with a running clock depend on the time. */
function rowsOf(head, batch, tasks, children, axis) {
  const second = Math.floor(now() / 1000);
  const shared = `${head.workflow_id} ${head.failed_task} ${head.error} ${axis.begin} ${axis.length} ${location.search} ${errorState()}`;
  const row = (key, part, ticks, draw) => ({ key, inputs: [part, shared, ticks && second], draw });
  const ofTask = i => row(`task ${i}`, tasks[i], tasks[i].spans?.some(span => !span.to), () => taskRow(tasks[i], i, head, axis));
  const ofGroup = group => {
    if (!group.folded) return group.tasks.map(ofTask);
    const key = `group ${head.workflow_id} ${group.key}`;
    const open = openGroups.has(key);
    const shown = `${open} ${group.tasks.length} ${group.note} ${group.waits_since} ${group.partial}`;
    return [row(key, shown, Boolean(group.waits_since), () => groupRow(group, key)), ...open ? group.tasks.map(ofTask) : []];
  };
  return [
    ...batch ? batch.groups.flatMap(ofGroup) : tasks.map((_, i) => ofTask(i)),
    ...children.map(child => row(`child ${child.workflow_id}`, child, !child.ended, () => childRow(child, axis))),
  ];
}

function taskRow(task, index, head, axis) {
  const { name, activity_type: type, status, spans = [], partial } = task;
  const open = spans.find(span => !span.to); // its time is not in the sums
  const ran = task.ran_ms + (open?.status === 'RUNNING' ? lengthOf(open, axis) : 0);
  const waited = Object.entries(task.waited_ms ?? {}).map(([what, ms]) => [what, ms + (open?.for === what ? lengthOf(open, axis) : 0)]);
  const mayHaveRun = isFailure(status) || ['RUNNING', 'SUCCESS', 'CANCELED'].includes(status) || task.try > 1;
  const ranIsPartial = status === 'UNKNOWN' || partial && mayHaveRun;
  return element('tr', { 'data-key': `task ${index}` },
    element('th', { scope: 'row' }, name, type && type !== name && element('small', {}, type)),
    element('td', {}, bar(spans, axis), noteOf(task, head), task.next && element('small', {}, sentence(task.next)), earlierFailures(task)),
    element('td', {}, badge(status)),
    element('td', {}, task.try && String(task.try)),
    element('td', {}, ran > 0 ? bounded(duration(ran, open?.status === 'RUNNING'), ranIsPartial) : ranIsPartial && unknown()),
    element('td', {}, waited.map(([what, ms]) => element('div', {}, bounded(duration(ms, open?.for === what), partial), causeOf(what))),
      partial && !waited.length && element('div', {}, unknown())));
}

/** What a time was spent waiting for. Spans do not tell a lock from a limit. */
const causeOf = what => what !== 'a lock' && ` for ${what}`;

const unknown = () => element('span', { class: 'UNKNOWN' }, 'unknown');

function earlierFailures({ failures, more_failures: more }) {
  return failures && element('div', { 'data-key': 'failures', class: 'failures' },
    more && element('small', {}, more === 1 ? '1 earlier error is not shown' : `${more} earlier errors are not shown`),
    failures.map(errorText));
}

function noteOf({ name, status, note, progress }, head) {
  if (!note) return '';
  if (isFailure(status)) {
    const shownAbove = name === head.failed_task && note.text === head.error;
    return !shownAbove && errorText(note.text);
  }
  return element('small', {},
    progress?.total && element('progress', { value: progress.done ?? 0, max: progress.total, 'aria-label': 'Progress' }),
    sentence(note));
}

function spansOfChild({ status, started, ended }) {
  return started ? [{ status: 'RUNNING', outcome: ended && status, from: started, to: ended }] : [];
}

function childRow(child, axis) {
  const { workflow_id: id, workflow_type: type, status, trouble } = child;
  return element('tr', { 'data-key': `child ${id}` },
    element('th', { scope: 'row' }, element('a', { href: address({ workflow: id }) }, id), element('small', {}, `child ${type ?? 'workflow'}`)),
    element('td', {}, bar(spansOfChild(child), axis), trouble && element('small', {}, sentence(trouble))),
    element('td', {}, badge(status)),
    element('td', {}),
    element('td', {}, elapsed(child)),
    element('td', {}));
}
