/**
 * Turns the error of a step into JSON of a bounded size, without secrets. Each part that is left
 * out is marked as a *gap*.
 */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import { Buffer } from "node:buffer"
import { types } from "node:util"
import * as ErrorIdentity from "../../../../../services/errors/ErrorIdentity.ts"
import { propertiesOf } from "../../../../../support/Properties.ts"
import type { ErrorClass } from "../../../model/JobOptions.ts"
import { orElse, publicForm, secretPattern, urlSecrets } from "../../ErrorDetails.ts"

export interface StoredObject {
  readonly type: "object"
  /** The names of the object's class and of its superclasses. A plain object has none. */
  readonly classes: ReadonlyArray<string>
  readonly fields: Readonly<Record<string, StoredValue>>
  /** The fields that are not enumerable, and the values of its class's getters. */
  readonly hidden?: Readonly<Record<string, StoredValue>>
}

export type StoredValue =
  | null
  | boolean
  | number
  | string
  | StoredObject
  | { readonly type: "list"; readonly items: ReadonlyArray<StoredValue> }
  | { readonly type: "date" | "bigint" | "number"; readonly text: string }
  | { readonly type: "undefined" }
  /**
   * The value was left out because it is secret, too large or not data, such as a function. `text`
   * has what may be shown of it.
   */
  | { readonly type: "gap"; readonly text?: string }

export interface StoredError {
  readonly value: StoredValue
  /** True if the step ended with a defect (`Effect.die`) rather than a failure. */
  readonly isDefect?: true
}

const bytesMax = 16 << 10
const stackMax = 1000
const depthMax = 6

/**
 * Fields that are never stored. Client libraries attach their requests and settings to errors under
 * these names, and those can hold secrets under any name.
 */
const requestPattern = /^(?:config|options|settings|req|request|headers)$/i

const builtIn = {
  AggregateError,
  DOMException,
  Error,
  EvalError,
  RangeError,
  ReferenceError,
  SyntaxError,
  TypeError,
  URIError
}

/**
 * Effect's error classes. The prefix keeps them apart from a program's classes of the same name.
 */
const ofEffect: Readonly<Record<string, ErrorClass>> = {
  "effect/Error": Data.Error,
  "effect/IllegalArgumentError": Cause.IllegalArgumentError,
  "effect/NoSuchElementError": Cause.NoSuchElementError,
  "effect/TimeoutError": Cause.TimeoutError,
  "effect/UnknownError": Cause.UnknownError
}

const standard: ReadonlyMap<string, ErrorClass> = new Map(Object.entries({ ...builtIn, ...ofEffect }))

/** Returns the name under which the class with this prototype is stored. */
export const nameOf = (prototype: object): string =>
  ErrorIdentity.nameOf(prototype) ?? Object.keys(ofEffect).find((name) => ofEffect[name]?.prototype === prototype)
    ?? String(prototype.constructor.name).slice(0, 100)

/** Finds an error class by its stored name. `listed` is the worker's option `errors`. */
export const classOf = (name: string, listed: ReadonlyArray<ErrorClass>): ErrorClass | undefined =>
  listed.find((one) => nameOf(one.prototype) === name) ?? ErrorIdentity.classOf(name) ?? standard.get(name)

export const prototypesOf = (value: object): ReadonlyArray<object> => {
  const all: Array<object> = []
  for (let above = Object.getPrototypeOf(value); above !== null; above = Object.getPrototypeOf(above)) all.push(above)
  return all.slice(0, -1)
}

const gettersOf = (prototype: object): ReadonlyArray<string> =>
  Object.entries(Object.getOwnPropertyDescriptors(prototype)).flatMap(([name, { get }]) => get ? [name] : [])

/**
 * Returns true for an `Error`. It tries the native check first, because the value may be a replayed
 * error (`WatchedCopy.ts`), which records an `instanceof` as if the handler had tested its class.
 */
const isError = (value: unknown): value is Error => types.isNativeError(value) || value instanceof Error

const standardNames: ReadonlySet<string> = new Set(["_tag", "name", "message", "code", "cause", "errors"])

/**
 * Returns true if an object hides or masks one of its own fields in `shown`, the form that its
 * `toJSON` or `Redactable` gives. Such a field may be a secret.
 */
const isConcealed = (owner: object, shown: object, name: string): boolean =>
  Object.hasOwn(owner, name) && !(isError(owner) && standardNames.has(name))
  && !(Object.prototype.propertyIsEnumerable.call(shown, name) && Reflect.get(shown, name) === Reflect.get(owner, name))

const gap: StoredValue = { type: "gap" }

interface Walk {
  readonly listed: ReadonlyArray<ErrorClass>
  /**
   * A list with more entries than this is left out. The limits on fields, on depth and on the
   * length of strings are derived from it.
   */
  readonly width: number
  readonly budget: { characters: number }
  /** The objects that contain the current value, the outermost first. */
  readonly path: ReadonlyArray<object>
  /**
   * False if strings are left out because they may be secrets, as in the nested objects of an error
   * that has no `_tag` and whose class isn't in `listed`.
   */
  readonly keepsText: boolean
}

const toText = (text: string, shown: string, { budget, width }: Walk): StoredValue => {
  const kept = shown.slice(0, 32 * width)
  budget.characters -= kept.length
  return kept === text ? text : { type: "gap", text: kept }
}

const toField = (owner: object, name: string, walk: Walk, keepsNestedText: boolean): StoredValue => {
  const value: unknown = Reflect.get(owner, name)
  walk.budget.characters -= name.length
  if (isError(owner) && typeof value === "string") {
    if (name === "message") return toText(value, value, walk)
    if (name === "stack") return walk.path.length === 1 ? value.slice(0, stackMax) : ""
  }
  if (secretPattern.test(name) && value !== undefined) return { type: "gap", text: "<redacted>" }
  if (!Predicate.isObjectKeyword(value)) return toValue(value, walk)
  const keepsText = keepsNestedText || (isError(owner) && (name === "cause" || name === "errors"))
  return requestPattern.test(name) ? gap : toValue(value, { ...walk, keepsText })
}

const toObject = (value: object, outer: Walk): StoredValue => {
  const prototypes = prototypesOf(value)
  const isThrown = isError(value) || outer.path.length === 0
  const walk: Walk = { ...outer, path: [...outer.path, value], keepsText: outer.keepsText || isThrown }
  const isListed = outer.listed.some((one) => value instanceof one)
  const keepsNestedText = isError(value) ? isListed || "_tag" in value : walk.keepsText
  const names = Object.keys(value)
  if (!isThrown && (prototypes.length > 0 || names.length > 4 * walk.width)) return gap
  const shown: object = orElse(() => propertiesOf(publicForm(value)), {})
  const toOne = (name: string): StoredValue =>
    !isListed && isConcealed(value, shown, name)
      ? toField(value, name, { ...walk, keepsText: false }, false)
      : toField(value, name, walk, keepsNestedText)
  const toFields = (some: Iterable<string>): Record<string, StoredValue> =>
    Object.fromEntries([...some].map((name) => [name, orElse(() => toOne(name), gap)]))
  const inherited = ["_tag", "name", "message"].filter((name) => name in value).concat(prototypes.flatMap(gettersOf))
  const others = new Set(
    [...Object.getOwnPropertyNames(value), ...inherited].filter((name) =>
      !Object.prototype.propertyIsEnumerable.call(value, name)
    )
  )
  return {
    type: "object",
    classes: prototypes.map(nameOf),
    fields: toFields(names),
    ...others.size > 0 && { hidden: toFields(others) }
  }
}

const toValue = (value: unknown, walk: Walk): StoredValue => {
  if ((walk.budget.characters -= 16) < 0 || Redacted.isRedacted(value)) return gap
  if (value === undefined) return { type: "undefined" }
  if (value === null || typeof value === "boolean") return value
  if (typeof value === "number") return Number.isFinite(value) ? value : { type: "number", text: `${value}` }
  if (typeof value === "bigint") return { type: "bigint", text: `${value}` }
  if (typeof value === "string") {
    return walk.keepsText ? toText(value, value.slice(0, bytesMax).replace(urlSecrets, "<redacted>"), walk) : gap
  }
  if (typeof value !== "object" || walk.path.includes(value) || walk.path.length >= Math.min(depthMax, walk.width)) {
    return gap
  }
  if (ArrayBuffer.isView(value)) return gap
  if (types.isDate(value)) return { type: "date", text: `${value.getTime()}` }
  if (!Array.isArray(value)) return toObject(value, walk)
  const inner: Walk = { ...walk, path: [...walk.path, value] }
  return value.length > walk.width ? gap : { type: "list", items: Array.from(value, (item) => toValue(item, inner)) }
}

/** Returns an error that has only a name and a message. */
export const brief = (name: string, message: string): StoredError => (
  { value: { type: "object", classes: ["Error"], fields: {}, hidden: { name, message: message.slice(0, stackMax) } } }
)

/**
 * Returns the stored form of an error. If the result is too large, it tries again with lower limits
 * on the size of each value (`width`), so that a huge field can't crowd out the small ones.
 */
export const store = (cause: Cause.Cause<unknown>, listed: ReadonlyArray<ErrorClass>): StoredError => {
  for (let width = 256; width >= 1; width /= 4) {
    const budget = { characters: bytesMax }
    const value: StoredValue = orElse(
      () => toValue(Cause.squash(cause), { listed, width, budget, path: [], keepsText: true }),
      gap
    )
    const stored: StoredError = Cause.hasFails(cause) ? { value } : { value, isDefect: true }
    if (budget.characters >= 0 && value !== gap && Buffer.byteLength(JSON.stringify(stored)) <= bytesMax) return stored
  }
  return brief("Error", "the error of the step can't be stored")
}

const textOf = (value: StoredValue | undefined): string | undefined => {
  if (typeof value !== "object" || value === null) return value === undefined ? undefined : String(value)
  return "text" in value ? value.text : undefined
}

/** Returns the name and the message of a stored error, for people. */
export const summaryOf = ({ value }: StoredError): { readonly name: string; readonly message: string } => {
  if (typeof value !== "object" || value?.type !== "object") return { name: typeof value, message: textOf(value) ?? "" }
  const { _tag, message, name } = { ...value.hidden, ...value.fields }
  const plain = Object.entries(value.fields).filter(([key, one]) => key !== "_tag" && typeof one !== "object")
  return {
    name: textOf(_tag) ?? (name === "Error" ? value.classes[0] : textOf(name)) ?? "object",
    message: textOf(message) || (plain.length === 0 ? "" : JSON.stringify(Object.fromEntries(plain)))
  }
}

/** The most errors that `thrownBy` collects, because a getter can make an endless chain. */
const thrownMax = 20_000

const reasonsOf = ({ reasons }: Cause.Cause<unknown>): ReadonlyArray<unknown> =>
  reasons.flatMap((one) => Cause.isFailReason(one) ? [one.error] : Cause.isDieReason(one) ? [one.defect] : [])

const partsOf = (error: unknown): ReadonlyArray<unknown> => {
  if (Cause.isCause(error)) return reasonsOf(error)
  if (Array.isArray(error)) return error
  if (!Predicate.isObject(error)) return []
  const parts = [
    error.cause,
    ..."errors" in error && Array.isArray(error.errors) ? error.errors : [],
    ...Object.values(error).filter(isError)
  ]
  return parts.filter((part) => part !== undefined)
}

/** Returns the errors of a cause, and those that they hold as their cause or in a field. */
export const thrownBy = (cause: Cause.Cause<unknown>): ReadonlySet<unknown> => {
  const all = new Set(reasonsOf(cause))
  for (const error of all) {
    if (all.size < thrownMax) { for (const part of orElse(() => partsOf(error), [])) all.add(part) }
  }
  return all
}
