// The view of limits and locks, and the banners of limits that make activities wait.
import { $, element, update } from './dom.js';
import { address, duration, moment, now } from './words.js';

const kinds = { queue: 'task queue', limit: 'limit', lock: 'lock' };

/** By the server's state of a limit: its badge, and what a banner says. */
const states = {
  operator: ['Paused', 'is paused'],
  backoff: ['Backoff', 'is in backoff'],
  budget: ['Out of tokens', 'is out of tokens'],
  full: ['Full', 'is full'],
  queued: ['Queue', 'has a queue'],
};

const number = n => n.toLocaleString('en');
const since = time => duration(now() - Date.parse(time), true);
const end = until => until ? `for another ${duration(Date.parse(until) - now(), true)}` : 'until a reset';

function waiting({ waiting: count, lacks_backlog: lacksBacklog }) {
  if (!lacksBacklog) return number(count);
  return count ? `at least ${number(count)}` : 'unknown';
}

/** The contents of the banners. */
export function banners(parts) {
  const { limits = [], more } = parts.get('banners') ?? {};
  const link = text => element('a', { href: address({ workflow: '', view: 'limits' }) }, text);
  return limits.map((limit, i) => [
    element('span', {},
      link(['Limit ', element('b', {}, element('bdi', {}, limit.name)), ' ', states[limit.state][1]]),
      limit.state === 'operator' && ` by ${limit.pause.by}`,
      (limit.until || limit.state === 'operator') && ` ${end(limit.until)}`,
      `: ${limit.in_use} of ${limit.permits} in use`,
      limit.waiting > 0 && [`, ${waiting(limit)} waiting`, `, the oldest for ${since(limit.waits_since)}`],
      '. ',
      more && i === limits.length - 1 && link(`${more} more`)),
    limit.command && element('code', {}, limit.command),
  ]);
}

/** @param {Map<string, object>} parts of the server's list */
export function show(parts) {
  const state = parts.get('limits');
  if (!state) return update($('limit-rows'), element('p', {}, 'Loading…'));
  const section = (title, { total, more, ids }, empty) => [
    element('h3', { 'data-key': title }, title, ' ', element('span', {}, String(total))),
    ...ids.map(id => card(id, parts.get(`limit ${id}`))),
    !total && element('p', {}, empty),
    more > 0 && element('p', {}, `${number(more)} more are not shown.`),
  ];
  update($('limit-rows'),
    'limits' in document.documentElement.dataset && section('Limits', state.limits, whyNoLimits(state)),
    section('Locks with waiters', state.locks, 'No task waits for a lock. The command temporal-redis locks lists all held locks.'));
}

function whyNoLimits({ loaded, failed }) {
  if (failed) return 'The limits cannot be read from Redis. Retrying; the command temporal-redis limits shows why.';
  return loaded ? 'No limit is in use.' : 'Loading…';
}

function card(id, limit) {
  const { kind, name, state, in_use: inUse, permits, tokens_left: tokens = 0, tokens_per_minute: budget, command } = limit;
  const figure = (label, value, note) => element('div', {},
    element('dt', {}, label), element('dd', {}, element('b', {}, value), note && element('small', {}, note)));
  return element('article', { 'data-key': id, class: state && 'blocking' },
    element('h4', {}, element('bdi', {}, name), element('small', {}, kinds[kind]),
      state && element('span', { class: 'status WAITING' }, states[state][0], limit.until && ` ${end(limit.until)}`)),
    element('dl', {},
      kind !== 'lock' && figure('In use', `${number(inUse)} of ${number(permits)}`),
      figure('Waiting', waiting(limit), limit.lacks_backlog && 'without Temporal\'s backlog'),
      limit.waits_since && figure('Oldest wait', since(limit.waits_since)),
      budget && figure('Tokens left', number(tokens), `${number(budget)} per minute`)),
    change(limit.pause, () => 'Paused'),
    change(limit.permits_override, override('Concurrency')),
    change(limit.tokens_override, override('Tokens per minute')),
    element('div', { class: 'users' },
      users('Held by', limit.holders, kind === 'queue' ? 'by other workflows, or by workers that poll' : 'by other workflows'),
      users('Waiting', limit.waiters, 'of other workflows')),
    command && element('code', {}, command));
}

const override = what => ({ value, base }) => `${what} set to ${number(value)}` + (base ? ` (${number(base)} in the code)` : '');

/** What an operator has set. */
function change(set, describe) {
  return set && element('p', { class: 'notice' }, `${describe(set)} by ${set.by} at `, moment(set.at), `, ${end(set.until)}.`);
}

function users(title, { workflows = [], others } = {}, whose) {
  if (!workflows.length && (!others || title === 'Waiting')) return null;
  return element('div', { 'data-key': title }, element('h5', {}, title),
    workflows.map(({ workflow_id: id, count, tasks = [], since: first }) => element('p', { 'data-key': id },
      element('a', { href: address({ workflow: id, view: '' }) }, element('bdi', {}, id)),
      count > 1 && element('b', {}, ` × ${number(count)}`), ' ',
      element('small', {}, tasks.join(', '), count > tasks.length && tasks.length > 0 && ', …', first && ` for ${since(first)}`))),
    others && element('p', {}, element('small', {}, `${number(others)} ${whose}`)));
}
