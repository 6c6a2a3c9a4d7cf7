/**
 * Walks through a value, and passes each part that isn't plain data, such as a class instance, to
 * `replace`. It pauses regularly, so that the server can do other work. Objects and arrays without
 * such a part aren't copied.
 */
import { isPlain } from "../json/JsonDraft.ts"
import { type Convert, inSlices, Refusal, type Run, Task } from "./Conversion.ts"
import { type Properties, put } from "./Tree.ts"

export const replacing = (replace: Convert, replaceBytes?: (bytes: Uint8Array, run: Run) => unknown): Convert => {
  const parts = inSlices(function*(given, run) {
    const object = given as Properties
    const keys = Array.isArray(given) ? undefined : run.lists.take(object)
    const { length } = keys ?? given as ReadonlyArray<unknown>
    let changes: Map<string | number, unknown> | undefined
    for (let i = 0; i < length; i++) {
      const key = keys?.[i] ?? i
      let result = convert(object[key], run)
      if (result instanceof Task) result = yield result
      if (result instanceof Refusal) return result.at(key)
      if (!Object.is(result, object[key])) (changes ??= new Map()).set(key, result)
      if (run.pace.isDue(0.25)) yield
    }
    if (changes === undefined) return given
    const copy: Properties = Array.isArray(given) ? given.slice() : Object.create(Object.getPrototypeOf(given))
    for (const key of keys ?? changes.keys()) {
      put(copy, String(key), changes.has(key) ? changes.get(key) : object[key])
      if (run.pace.isDue(0.5)) yield
    }
    return copy
  })
  const convert: Convert = (value, run) => {
    if (typeof value === "function" || typeof value === "symbol") return replace(value, run)
    if (typeof value !== "object" || value === null) return value
    if (value instanceof Uint8Array) return replaceBytes?.(value, run) ?? value
    const isData = isPlain(value) && typeof (value as Properties)["toJSON"] !== "function"
    return isData ? parts(value, run) : replace(value, run)
  }
  return convert
}
