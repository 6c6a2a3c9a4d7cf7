/**
 * Turns any value that a job's work throws into text and into JSON of a bounded size. Never throws.
 */
import * as Cause from "effect/Cause"
import * as Iterable from "effect/Iterable"
import * as Predicate from "effect/Predicate"
import * as Redactable from "effect/Redactable"
import { Buffer } from "node:buffer"
import { errorLines, type JobError } from "../model/AttemptErrors.ts"
import { errorDetailsBytesMax, errorMax } from "../model/Limits.ts"

/**
 * The most fields or elements that are copied from one object or collection. Each level of nesting
 * gets half as many.
 */
const widthMax = 256
const charactersPerEntry = 32
const causesMax = 8

/**
 * Matches the names of fields whose values are redacted. The errors of HTTP and database clients
 * often hold credentials in such fields.
 */
export const secretPattern =
  /auth(?:orization)?$|cookie|credential|^pass$|passw|secret|token$|(?:api|private)[-_]?key|connection_?string/i

/** Matches the user, the password and the query of a URL. */
export const urlSecrets = /(?<=:\/\/)[^\s/]*(?=@)|(?<=:\/\/[^\s?]{1,2000}\?)\S+/g

const standardNames: ReadonlySet<string> = new Set(["_tag", "name", "message", "stack", "cause"])

interface Walk {
  readonly width: number
  /** The objects that contain the present value, for detecting cycles. */
  readonly path: ReadonlyArray<object>
}

export const orElse = <A>(read: () => A, otherwise: A): A => {
  try {
    return read()
  } catch {
    return otherwise
  }
}

const unreadable = "[unreadable]"

const property = (value: object, name: string): unknown => orElse(() => Reflect.get(value, name), unreadable)

const cut = (text: string, { width }: Walk): string =>
  text.length > width * charactersPerEntry ? `${text.slice(0, width * charactersPerEntry).toWellFormed()}…` : text

/** Applies `toJSON` and `Redactable`, with which values such as `Redacted` hide their content. */
export const publicForm = (given: unknown): unknown => {
  const value = Redactable.redact(given)
  if (ArrayBuffer.isView(value)) return `[${value.byteLength} bytes]`
  // Show only the class of an event emitter, such as a socket or a request. Its fields hold raw
  // headers, and say nothing about the error.
  if (Predicate.hasProperty(value, "emit") && typeof value.emit === "function") return `[${value.constructor.name}]`
  return Predicate.hasProperty(value, "toJSON") && typeof value.toJSON === "function" ? value.toJSON() : value
}

const inside = (value: object, { path, width }: Walk): Walk => ({ width: width >> 1, path: [...path, value] })

const toFields = (value: object, names: ReadonlyArray<string>, walk: Walk): Record<string, unknown> => {
  const entries = names.slice(0, walk.width).map((name) => {
    const field = secretPattern.test(name) ? "<redacted>" : toJson(property(value, name), walk)
    return [cut(name, walk), field]
  })
  return Object.fromEntries(names.length > walk.width ? [...entries, ["…", "…"]] : entries)
}

const hidden = ([key, value]: readonly [unknown, unknown]): readonly [unknown, unknown] => [
  key,
  typeof key === "string" && secretPattern.test(key) ? "<redacted>" : value
]

const toJson = (given: unknown, walk: Walk): unknown =>
  orElse(() => {
    if (walk.path.includes(given as object)) return "[circular]"
    if (given instanceof Error) return walk.width > 1 ? toError(given, { ...walk, width: walk.width >> 1 }, 1) : "…"
    const value = publicForm(given)
    if (value === undefined || value === null || typeof value === "boolean" || Number.isFinite(value)) return value
    if (typeof value === "function") return "[function]"
    if (typeof value !== "object") return cut(String(value), walk).replace(urlSecrets, "<redacted>")
    const inner = inside(given as object, walk)
    if (inner.width === 0) return "…"
    if (!Array.isArray(value) && !(value instanceof Set) && !(value instanceof Map)) {
      return toFields(value, Object.keys(value), inner)
    }
    const items = [...Iterable.take<unknown>(value, inner.width + 1)]
    const shown = value instanceof Map ? items.map((entry) => hidden(entry as [unknown, unknown])) : items
    return shown.map((item, i) => i < inner.width ? toJson(item, inner) : "…")
  }, unreadable)

/**
 * Returns the name of the error's class. It says more than `error.name`, which is "Error" in every
 * subclass that doesn't set it.
 */
const className = (error: object): string => orElse(() => String(error.constructor.name).slice(0, 100), "") || "Error"

const toError = (thrown: unknown, walk: Walk, causes: number): JobError =>
  orElse((): JobError => {
    const error = Cause.isCause(thrown) ? Cause.squash(thrown) : thrown
    const shown = orElse(() => publicForm(error), error instanceof Error ? error : unreadable)
    if (!Predicate.isObject(error) || !Predicate.isObject(shown)) {
      const json = toJson(error instanceof Error ? shown : error, walk)
      return { tag: typeof error, message: typeof json === "string" ? json : String(JSON.stringify(json)), fields: {} }
    }
    const [tag, name, message] = ["_tag", "name", "message"].map((key) => {
      const text = property(error, key)
      return typeof text === "string" ? cut(text, walk) : undefined
    })
    const cause = property(error, "cause")
    const inner = { ...walk, path: [...walk.path, error] }
    // If an `Error` has no `_tag`, drop those of its fields that hold objects, because libraries
    // attach whole requests and settings there, with secrets under any name.
    const isKept = (key: string): boolean =>
      tag !== undefined || !(error instanceof Error) || !Predicate.isObjectKeyword(property(shown, key))
    const own = Object.keys(shown).filter((key) => !standardNames.has(key) && isKept(key))
    const hasCause = cause !== undefined && causes > 0 && !inner.path.includes(cause as object)
    return {
      tag: tag ?? (name === "Error" ? className(error) : name) ?? "object",
      message: message ?? "",
      fields: toFields(shown, shown instanceof AggregateError ? ["errors", ...own] : own, inner),
      ...(hasCause && { cause: toError(cause, inner, causes - 1) })
    }
  }, { tag: typeof thrown, message: unreadable, fields: {} })

/**
 * Returns the first error of a cause, with as much detail as fits into `errorDetailsBytesMax`. It
 * copies the error repeatedly, each time with twice as many entries per value, and keeps the last
 * copy that fits. So a huge field can't crowd out the small ones, and is never read completely.
 */
export const detailsOf = (cause: Cause.Cause<unknown>, step?: string): JobError => {
  let fitting = "{}"
  for (let width = 1; width <= widthMax; width *= 2) {
    const json = JSON.stringify({ ...toError(cause, { width, path: [] }, Math.min(width - 1, causesMax)), step })
    if (Buffer.byteLength(json) > errorDetailsBytesMax) break
    const isWhole = json === fitting && !json.includes("…")
    fitting = json
    if (isWhole) break
  }
  return JSON.parse(fitting)
}

/** Returns an error as text, with its stack. If its message is empty, shows its fields instead. */
export const errorText = (cause: Cause.Cause<unknown>, details: JobError = detailsOf(cause)): string =>
  orElse(() => {
    const { step: _, ...error } = details
    const text = Cause.pretty(cause)
    const [line] = errorLines(error)
    const hasOnlyFields = details.message === "" && Object.keys(details.fields).length > 0
    return (hasOnlyFields ? text.replace(/^\S+: (?=\n|$)/, () => line ?? "") : text).slice(0, errorMax).toWellFormed()
  }, "the attempt has failed with an error that throws when it is read; check its message and its toString")
