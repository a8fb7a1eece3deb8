// Checks the options of a call.
//
// Invariant: a method uses all that its caller has said, or throws before anything is sent. JavaScript itself
// ignores a misspelt option, so a score with a misspelt idempotency key would count twice.

/**
 * Returns a plain copy of a method's options, with the inherited ones. Throws a `TypeError` if the caller has said more.
 * @template {object} T
 * @param {string} method Its name, for the messages.
 * @param {T} options `null` stands for none.
 * @param {unknown[]} surplus The arguments after the options.
 * @param {(keyof NoInfer<T> & string)[]} names The options that the method has.
 * @returns {T}
 */
function takeOptions(method, options, surplus, names) {
  options ??= /** @type {T} */ ({});
  if (!isRecord(options) || surplus.some((argument) => argument !== undefined)) {
    throw new TypeError(`\`${method}\` takes its options in one object, as its last argument: { ${names.join(", ")} }.`);
  }

  for (const name in options) {
    if (!names.includes(name)) throw new TypeError(`\`${method}\` has no option \`${name}\`. Its options are: ${names.join(", ")}.`);
  }

  return /** @type {T} */ (Object.fromEntries(names.map((name) => [name, options[name]])));
}

/**
 * Whether a value keeps its content in its properties. A `Map` or an `AbortSignal` does not, and would pass for empty.
 * @param {unknown} value
 */
function isRecord(value) {
  return Object.prototype.toString.call(value) === "[object Object]";
}

export { isRecord, takeOptions };
