/** Builds JavaScript from templates, in such a way that no text of a schema can become code. */

/** A piece of source. Only the fixed text of a template is code; everything put into it is data. */
export class Code {
  readonly texts: ReadonlyArray<string>
  readonly values: ReadonlyArray<unknown>

  constructor(texts: ReadonlyArray<string>, values: ReadonlyArray<unknown>) {
    this.texts = texts
    this.values = values
  }
}

/**
 * Returns a piece of source. Other pieces are inserted as they are, and text, finite numbers and
 * booleans as literals. The source refers to any other value, such as a function, as a constant.
 */
export const js = (texts: TemplateStringsArray, ...values: ReadonlyArray<unknown>): Code => new Code(texts, values)

export const joined = (pieces: ReadonlyArray<Code>, separator: "\n" | ", " | " && " = "\n"): Code =>
  new Code(pieces.map((_, i) => i === 0 ? "" : separator), pieces)

const sourceOf = (value: unknown, constants: Map<unknown, string>): string => {
  if (value instanceof Code) {
    const { texts, values } = value
    return texts.map((text, i) => i < values.length ? text + sourceOf(values[i], constants) : text).join("")
  }
  if (typeof value === "string" || typeof value === "boolean" || Number.isFinite(value)) return JSON.stringify(value)
  const name = constants.get(value) ?? `constant${constants.size}`
  constants.set(value, name)
  return name
}

/** Makes each source unique, because V8 lets equal sources share one optimized form. */
let serial = 0

/** Returns the value of an expression. Throws an `EvalError` where generated code is forbidden. */
export const evaluate = <A>(expression: Code): A => {
  const constants = new Map<unknown, string>()
  const source = sourceOf(expression, constants)
  const body = `"use strict"; const [${[...constants.values()]}] = constants; return ${source} // ${serial++}`
  return new Function("constants", body)([...constants.keys()])
}
