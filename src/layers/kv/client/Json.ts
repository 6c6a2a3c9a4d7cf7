/** Converts an application's values to JSON text, where the application has given no schema. */
import * as Result from "effect/Result"
import { isPlain, NoJson, noJson } from "../../../services/machine/json/JsonDraft.ts"

type Replacer = (this: object, key: string, value: unknown) => unknown

/**
 * Returns true if JSON keeps the content of an object. It would write `{}` for a promise, a map or
 * an error, and plain numbers for a byte array.
 */
const hasContent = (value: object): boolean =>
  isPlain(value) || (Object.prototype.toString.call(value) === "[object Object]" && Object.keys(value).length > 0)

const isKept = (value: unknown): boolean => {
  if (typeof value === "object" && value !== null) return hasContent(value)
  return typeof value === "number" ? Number.isFinite(value) : typeof value !== "function" && typeof value !== "symbol"
}

/** Returns a replacer that throws `NoJson` at the first part whose content would be lost. */
const refusingLoss = (): Replacer => {
  const paths = new Map<object, string>()
  return function(key, value) {
    const outer = paths.get(this)
    const path = outer === undefined ? "the value" : `${outer}${Array.isArray(this) ? `[${key}]` : `.${key}`}`
    if (!isKept(value)) throw noJson(path, value)
    if (typeof value === "object" && value !== null) paths.set(value, path)
    return value
  }
}

/**
 * Returns true for plain data of at most `depth` levels, which JSON keeps completely. Such data
 * needs no checking replacer, and this test is quicker than one.
 */
const isSimple = (value: unknown, depth: number): boolean => {
  if (typeof value !== "object" || value === null) return isKept(value) && typeof value !== "bigint"
  return depth > 0 && isPlain(value) && !("toJSON" in value)
    && Object.values(value).every((part) => isSimple(part, depth - 1))
}

const write = (value: unknown, isChecked: boolean): Result.Result<string, string> => {
  try {
    const text: string | undefined = JSON.stringify(
      value,
      isChecked && !isSimple(value, 4) ? refusingLoss() : undefined
    )
    return text === undefined ? Result.fail(noJson("the value", value).message) : Result.succeed(text)
  } catch (error) {
    if (error instanceof NoJson) return Result.fail(error.message)
    return Result.fail(`the value can't be written as JSON: ${error instanceof Error ? error.message : String(error)}`)
  }
}

/**
 * Returns the JSON of a value, or the reason why it has none. Refuses a value if a part of it, such
 * as a promise, would lose its content. A date has `toJSON`, and becomes text.
 */
export const toText = (value: unknown): Result.Result<string, string> => write(value, true)

/**
 * Returns the JSON of a value that finished work has returned. Unlike `toText`, it accepts parts
 * that JSON can't represent, such as a promise, because an error would come too late to undo the
 * work.
 */
export const resultToText = (value: unknown): Result.Result<string, string> => write(value, false)
