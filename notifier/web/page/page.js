// The page. Its address holds what the user has chosen, and one stream brings the rows for that address and their changes.
import * as detail from './detail.js';
import { $, element, update } from './dom.js';
import * as error from './error.js';
import * as limits from './limits.js';
import * as list from './list.js';
import { address, addressOfLimit, moment, parameters, setClock } from './words.js';

const narrow = matchMedia('(max-width: 60rem)'); // list and workflow take turns

/** The parts that the server has sent, by name. */
const known = { list: new Map(), workflow: new Map() };
let selected = ''; // the workflow id of known.workflow
let stream = null;
let lost = '';     // why there is no stream

const showsLimits = () => parameters().get('view') === 'limits'; // in place of the workflows

// ---- Drawing

let drawing = false;
let listIsDrawn = false;

/** Draws the whole page. */
function draw() {
  listIsDrawn = false;
  drawChanges();
}

/** Draws once for all that happens together. It leaves the list alone unless draw was called. */
function drawChanges() {
  if (drawing) return;
  drawing = true;
  requestAnimationFrame(() => {
    drawing = false;
    const state = known.list.get('state');
    document.title = selected || showsLimits() ? `${selected || 'Limits'} – Workflows` : 'Workflows';
    if (showsLimits()) document.body.className = 'limits';
    else if (selected) document.body.className = 'one';
    else document.body.className = state?.workflows ? '' : 'none';
    update($('banner'), banners(state).map(content => element('p', {}, content)));
    update($('limit-banners'), !lost && !showsLimits() && limits.banners(known.list).map(content => element('p', {}, content)));
    $('list').classList.toggle('old', Boolean(lost));
    if (!listIsDrawn) list.show(known.list);
    listIsDrawn = true;
    $('back').href = address({ workflow: '', view: '' });
    $('to-workflows').href = address({ workflow: '', view: '', open: '' });
    $('to-limits').href = addressOfLimit('');
    $('limits').hidden = !showsLimits();
    if (showsLimits()) limits.show(known.list);
    $('detail').hidden = !selected;
    if (selected) detail.show(selected, known.workflow);
  });
}

/** The contents of the banners above all views, the most urgent first. */
function banners(state) {
  if (lost) return [lost];
  return [
    state?.away && ['Redis unavailable since ', moment(state.away_since), ` ${state.away}.`],
    state?.temporal_fails && 'Queries to Temporal fail, so terminated, panicking and orphaned workflows may look healthy. Retrying.',
  ].filter(Boolean);
}

// ---- What the server sends

const lostConnection = 'The connection to this page\'s server is lost. Reconnecting.';

// A server that is frozen, or cut off, leaves its connections open. A working one sends something every 15 s.
const maxSilence = 40_000;
let silence = 0; // the timer

function expectMessage() {
  clearTimeout(silence);
  silence = setTimeout(() => {
    lost = lostConnection;
    connect();
    draw();
  }, maxSilence);
}

/** Opens the stream for the page's address. What is known stays on the screen until the stream replaces it. */
function connect() {
  stream?.close();
  stream = null;
  clearTimeout(silence);
  if (document.hidden) return; // a browser has about six connections for all its tabs
  const request = 'rows' + address({});
  const mine = new EventSource(request);
  stream = mine;
  expectMessage();
  for (const name of ['alive', ...Object.keys(known)]) mine.addEventListener(name, expectMessage);
  let outdated = new Set(); // a new connection begins with all parts
  mine.onopen = () => {
    lost = '';
    outdated = new Set(Object.keys(known));
  };
  for (const [name, parts] of Object.entries(known)) {
    mine.addEventListener(name, message => {
      if (outdated.delete(name)) parts.clear();
      take(JSON.parse(message.data), parts);
      selectFirst();
      if (name === 'list') draw();
      else drawChanges();
    });
  }
  let endIsPlanned = false; // the server needs a new request to check permissions
  mine.addEventListener('reconnect', () => { endIsPlanned = true; });
  mine.onerror = async () => {
    const refused = mine.readyState === EventSource.CLOSED; // else the browser tries again
    if (endIsPlanned && !refused) {
      endIsPlanned = false;
      return;
    }
    if (refused) setTimeout(() => { if (stream === mine) connect(); }, 5000);
    const why = refused ? await refusal(request) : '';
    if (stream === mine) lost = why || lostConnection;
    draw();
  };
}

function take({ time, parts: changed }, parts) {
  setClock(time);
  for (const [name, part] of Object.entries(changed)) {
    if (part === null) parts.delete(name);
    else parts.set(name, part);
  }
}

/** Finds out why the server rejects a request, which an EventSource does not report. */
async function refusal(request) {
  try { // the page's own URL may have a login, which fetch rejects
    const response = await fetch(new URL(request, location.origin + location.pathname), { redirect: 'manual' });
    if (response.type === 'opaqueredirect' || response.status === 401) return 'You are no longer logged in. Reload the page.';
    if (response.status === 403) return 'You are not allowed to see this page. If your login has expired, reload it.';
    if (!response.ok) return (await response.json()).error;
    await response.body.cancel();
  } catch { /* the server is unavailable */ }
  return '';
}

/** Selects the workflow that needs attention most, unless one is selected or there is no room for it. */
function selectFirst() {
  const id = list.first(known.list);
  if (!selected && !showsLimits() && id && known.list.get('state').loaded && !narrow.matches) replace({ workflow: id });
}

// ---- What the user does

/** Shows what the address says. */
function go() {
  const id = showsLimits() ? '' : parameters().get('workflow') ?? '';
  if (id !== selected) known.workflow.clear();
  selected = id;
  if (document.activeElement !== $('search')) $('search').value = parameters().get('search') ?? '';
  connect();
  draw();
}

/** Changes parameters of the address without a step in the browser's history. */
function replace(change) {
  history.replaceState(null, '', address(change));
  go();
}

/** Goes to another workflow, or back to the list. On a phone the focus follows. */
function navigate() {
  const from = selected;
  go();
  if (!narrow.matches) return;
  const rowOf = id => [...$('list').querySelectorAll('a')].find(link => link.title === id);
  const heading = showsLimits() ? $('limits-name') : selected && $('name');
  requestAnimationFrame(() => (heading || rowOf(from))?.focus());
}

/** Takes over the address of an earlier version, which had the id after #. */
function adoptHash() {
  if (location.hash.length < 2) return;
  try {
    history.replaceState(null, '', address({ workflow: decodeURIComponent(location.hash.slice(1)) }));
  } catch { /* not one of ours */ }
}

addEventListener('click', event => {
  if (event.target.matches('.error button')) error.click(event.target).then(draw);
  if (event.target.matches('button.more')) replace({ limit: list.higherLimit() });
  if (event.target.matches('button.same')) replace(list.toggleFold(event.target));
  if (event.target.matches('button.group')) {
    detail.toggleGroup(event.target);
    drawChanges();
  }
  if (event.target.matches('.command button')) limits.copy(event.target).then(drawChanges);
  if (event.target.closest('.summary')) {
    history.replaceState(null, '', limits.toggled(event.target));
    drawChanges();
  }
  const link = event.target.closest('a');
  if (!link?.getAttribute('href')?.startsWith('?') || event.ctrlKey || event.metaKey || event.shiftKey || event.button) return;
  event.preventDefault();
  history.pushState(null, '', link.href);
  navigate();
});
addEventListener('popstate', () => {
  adoptHash();
  navigate();
});

let typing = 0; // the timer

$('search').addEventListener('input', () => {
  clearTimeout(typing);
  typing = setTimeout(() => replace({ search: $('search').value }), 150);
});
$('filters').addEventListener('change', event => replace({ status: event.target.value, search: $('search').value }));
$('search').form.addEventListener('submit', event => event.preventDefault());
addEventListener('keydown', event => {
  if (event.key !== '/' || event.target === $('search')) return;
  event.preventDefault();
  $('search').focus();
});
document.addEventListener('visibilitychange', connect);
narrow.addEventListener('change', selectFirst);
addEventListener('resize', draw);

adoptHash();
go();
setInterval(draw, 1000); // for the clocks
