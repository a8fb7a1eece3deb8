// Builds elements. A string always becomes a text node, so no name or reason can become markup.

/** @typedef {Node | string | false | null | undefined} Child The last three are left out. */

/** @param {string} id Of an element that the page always has. */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number | boolean | null | undefined>} attributes
 * @param {Child[]} children
 */
export function element(tag, attributes, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if ((value ?? false) !== false) made.setAttribute(name, String(value));
  }
  fill(made, children);
  return made;
}

/**
 * Replaces the children of an element.
 * @param {ParentNode} parent
 * @param {Child[]} children
 */
export function fill(parent, children) {
  parent.replaceChildren(...children.flatMap((child) => (child ? [child] : [])));
}

/**
 * The tag of a template literal that has elements among its words.
 * @param {TemplateStringsArray} words
 * @param {Child[]} parts
 */
export function phrase(words, ...parts) {
  const made = document.createDocumentFragment();
  fill(made, words.flatMap((word, at) => [word.replace(/\s+/g, " "), parts[at]]));
  return made;
}

/**
 * Like `phrase`, for a whole paragraph.
 * @param {TemplateStringsArray} words
 * @param {Child[]} parts
 */
export const paragraph = (words, ...parts) => element("p", {}, phrase(words, ...parts));
