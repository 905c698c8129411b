// Creating and updating elements. All that comes from the server is shown as text.

export const $ = id => document.getElementById(id);

const present = value => Boolean(value) || value === 0;

/** Creates an element. Strings among the children become text; '', null, undefined and false are left out, also as attributes. */
export function element(name, { style, ...attributes }, ...children) {
  const made = document.createElement(name);
  for (const [attribute, value] of Object.entries(attributes)) {
    if (present(value)) made.setAttribute(attribute, value);
  }
  for (const [property, value] of Object.entries(style ?? {})) made.style.setProperty(property, value);
  made.append(...children.flat().filter(present));
  return made;
}

/**
 * Makes the children of parent equal to wanted. It changes only what differs, so a link stays under the finger, and
 * focus and selected text stay too. An element with data-key takes the place of the one with that key.
 */
export function update(parent, ...wanted) {
  const nodes = wanted.flat().filter(present).map(node => typeof node === 'string' ? new Text(node) : node);
  const unused = Map.groupBy(parent.childNodes, identity);
  const placed = nodes.map(node => {
    const old = unused.get(identity(node))?.shift();
    return old ? change(old, node) : node;
  });
  for (const node of [...unused.values()].flat()) node.remove();
  const focused = document.activeElement;
  let next = parent.firstChild;
  for (const node of placed) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
  if (document.activeElement !== focused) focused?.focus({ preventScroll: true }); // it has moved
}

const drawnFrom = new WeakMap(); // the inputs of the last drawing, by element

/**
 * Like update, for many rows: it draws a row only if one of its inputs has changed.
 * @param {{key: string, inputs: any[], draw: () => Element}[]} rows draw returns an element whose data-key is key
 */
export function updateRows(parent, rows) {
  const present = new Map([...parent.children].map(row => [row.dataset.key, row]));
  update(parent, rows.map(({ key, inputs, draw }) => {
    const old = present.get(key);
    const before = drawnFrom.get(old);
    return before && inputs.every((input, i) => input === before[i]) ? old : draw();
  }));
  rows.forEach(({ inputs }, i) => drawnFrom.set(parent.children[i], inputs));
}

const identity = node => `${node.nodeName} ${node.dataset?.key ?? ''}`;

function change(old, node) {
  if (old === node || old.isEqualNode(node)) return old;
  if (old instanceof Text) {
    old.data = node.data;
    return old;
  }
  for (const name of old.getAttributeNames()) {
    if (!node.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of node.attributes) {
    if (name === 'style') old.style.cssText = node.style.cssText; // the page's policy forbids the attribute
    else if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  update(old, [...node.childNodes]);
  return old;
}
