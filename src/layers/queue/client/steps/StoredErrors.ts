/** Stores the error of a step, and restores it for later runs. Hides secrets as `errors` does. */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import * as Predicate from "effect/Predicate"
import { isDeepStrictEqual, types } from "node:util"
import * as ErrorIdentity from "../../../../services/ErrorIdentity.ts"
import type { ErrorClass } from "../../model/JobOptions.ts"
import { detailsOf, orElse } from "../ErrorDetails.ts"

/** A thrown value. Other values than objects have only `value`. */
export interface StoredError {
  /** The names of its class and of the classes above it. */
  readonly classes?: ReadonlyArray<string>
  readonly name?: string | undefined
  readonly tag?: string | undefined
  readonly message?: string | undefined
  readonly stack?: string | undefined
  readonly fields?: Readonly<Record<string, unknown>>
  /** The names of the fields that hold a `Date`. */
  readonly dates?: ReadonlyArray<string> | undefined
  /** Its cause, and the other fields that hold an error. */
  readonly nested?: Readonly<Record<string, StoredError>> | undefined
  /** The errors of an `AggregateError`. */
  readonly errors?: ReadonlyArray<StoredError> | undefined
  readonly value?: unknown
  /** True if parts were left out or hidden. */
  readonly isCut?: true | undefined
  /** True if Effect has reported it as a defect. */
  readonly isDefect?: true | undefined
}

/** One record holds so many errors, each within the limits of `detailsOf`. */
const errorsMax = 8
const stackMax = 1000
const nameMax = 100

const builtIn: Readonly<Record<string, ErrorClass>> = {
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

/** A prefix keeps these apart from classes of programs that have the same name. */
const ofEffect: Readonly<Record<string, ErrorClass>> = {
  "effect/Error": Data.Error,
  "effect/IllegalArgumentError": Cause.IllegalArgumentError,
  "effect/NoSuchElementError": Cause.NoSuchElementError,
  "effect/TimeoutError": Cause.TimeoutError,
  "effect/UnknownError": Cause.UnknownError
}

const standard: ReadonlyMap<string, ErrorClass> = new Map(Object.entries({ ...builtIn, ...ofEffect }))

const nameOf = (prototype: object): string =>
  ErrorIdentity.nameOf(prototype) ?? Object.keys(ofEffect).find((name) => ofEffect[name]?.prototype === prototype)
    ?? String(prototype.constructor.name).slice(0, nameMax)

const classesOf = (value: object): ReadonlyArray<string> => {
  const names: Array<string> = []
  for (let above = Object.getPrototypeOf(value); above !== null; above = Object.getPrototypeOf(above)) {
    if (Object.getPrototypeOf(above) !== null) names.push(nameOf(above))
  }
  return names
}

const isError = (value: unknown): value is Error => value instanceof Error || types.isNativeError(value)

const textIn = (value: object, name: string, lengthMax: number): string | undefined => {
  const text: unknown = Reflect.get(value, name)
  return typeof text === "string" ? text.slice(0, lengthMax).toWellFormed() : undefined
}

const plain = (thrown: unknown): StoredError => {
  const { value } = detailsOf(Cause.fail({ value: thrown })).fields
  return { value, isCut: isDeepStrictEqual(value, thrown) ? undefined : true }
}

const toStored = (thrown: unknown, budget: { left: number }): StoredError => {
  budget.left--
  if (!Predicate.isObject(thrown)) return plain(thrown)
  const { fields: all, message } = detailsOf(Cause.fail(thrown))
  const isAggregate = thrown instanceof AggregateError
  const names = Object.keys(thrown).filter((name) => !["_tag", "name", "message", "stack", "cause"].includes(name))
  const inner = [...thrown.cause === undefined ? [] : ["cause"], ...names.filter((name) => isError(thrown[name]))]
  const nested: Record<string, StoredError> = {}
  for (const name of inner) if (budget.left > 0) nested[name] = toStored(thrown[name], budget)
  const errors = isAggregate
    ? thrown.errors.flatMap((one) => budget.left > 0 ? [toStored(one, budget)] : [])
    : undefined
  const fields = Object.fromEntries(Object.entries(all).filter(([name]) => names.includes(name) && !(name in nested)))
  const dates = names.filter((name) => thrown[name] instanceof Date).slice(0, errorsMax)
  for (const name of dates) fields[name] = thrown[name]
  const isKept = (name: string): boolean =>
    name in nested || dates.includes(name) || isDeepStrictEqual(fields[name], thrown[name])
  const isWhole = message === (thrown.message ?? "") && [...names, ...inner].every(isKept)
    && (!isAggregate || errors?.length === thrown.errors.length)
  return {
    classes: classesOf(thrown),
    name: textIn(thrown, "name", nameMax),
    tag: textIn(thrown, "_tag", nameMax),
    message: typeof thrown.message === "string" ? message : undefined,
    stack: textIn(thrown, "stack", stackMax),
    fields,
    dates: dates.length === 0 ? undefined : dates,
    nested: inner.length === 0 ? undefined : nested,
    errors,
    isCut: isWhole ? undefined : true
  }
}

export const store = (cause: Cause.Cause<unknown>): StoredError => {
  const unreadable: StoredError = { classes: ["Error"], message: "the error throws when it is read", isCut: true }
  const stored = orElse(() => toStored(Cause.squash(cause), { left: errorsMax }), unreadable)
  return Cause.hasFails(cause) ? stored : { ...stored, isDefect: true }
}

/** Returns the name and the message of a stored error, for people. */
export const summaryOf = (stored: StoredError): { readonly name: string; readonly message: string } => {
  const { classes, fields = {}, message, name, tag, value } = stored
  if (classes === undefined) {
    return { name: typeof value, message: typeof value === "string" ? value : String(JSON.stringify(value)) }
  }
  return {
    name: tag ?? (name === "Error" ? classes[0] : name) ?? "object",
    message: message || (Object.keys(fields).length === 0 ? "" : JSON.stringify(fields))
  }
}

export interface Restored {
  readonly cause: Cause.Cause<unknown>
  /** False if the work may tell it from the original error. */
  readonly isExact: boolean
  /** The classes that the worker does not know. */
  readonly unknown: ReadonlyArray<string>
}

const define = (target: object, name: string, value: unknown, enumerable: boolean): void =>
  void Object.defineProperty(target, name, { value, enumerable, writable: true, configurable: true })

/** Creates an instance without its constructor, whose arguments are not known. */
const create = (of: ErrorClass | undefined, { message, name }: StoredError): object => {
  if (of === undefined) return {}
  return of === DOMException ? new DOMException(message, name) : Object.setPrototypeOf(new Error(), of.prototype)
}

/** `listed` has the option `errors` of the worker. Its errors count as exact. */
export const restore = (thrown: StoredError, listed: ReadonlyArray<ErrorClass>): Restored => {
  const find = (name: string): ErrorClass | undefined =>
    listed.find((one) => nameOf(one.prototype) === name) ?? ErrorIdentity.classOf(name) ?? standard.get(name)
  const unknown: Array<string> = []
  let isExact = true
  const toValue = (stored: StoredError): unknown => {
    const { classes, dates = [], errors, fields = {}, isCut, message, name, nested = {}, stack, tag } = stored
    if (isCut === true) isExact = false
    if (classes === undefined) return stored.value
    const [own] = classes
    if (own !== undefined && find(own) === undefined) {
      isExact = false
      // Programs with Effect tell errors apart by their tags.
      if (tag === undefined) unknown.push(own)
    }
    const of = classes.map(find).find((one) => one !== undefined)
    const error = create(of, stored)
    for (const [field, value] of Object.entries(fields)) {
      define(error, field, dates.includes(field) ? new Date(String(value)) : value, true)
    }
    for (const [field, value] of Object.entries(nested)) define(error, field, toValue(value), field !== "cause")
    if (errors !== undefined) define(error, "errors", errors.map(toValue), false)
    if (tag !== undefined) define(error, "_tag", tag, true)
    for (const [field, text] of Object.entries({ name, message, stack })) {
      if (text !== undefined) define(error, field, text, of === undefined)
    }
    return error
  }
  const error = toValue(thrown)
  const isListed = listed.some((one) => one !== Error && error instanceof one)
  const cause = thrown.isDefect === true ? Cause.die(error) : Cause.fail(error)
  return { cause, isExact: isExact || isListed, unknown: isListed ? [] : unknown }
}

/** A getter can make an endless chain of causes. */
const thrownMax = 20_000

const reasonsOf = ({ reasons }: Cause.Cause<unknown>): ReadonlyArray<unknown> =>
  reasons.flatMap((one) => Cause.isFailReason(one) ? [one.error] : Cause.isDieReason(one) ? [one.defect] : [])

const partsOf = (error: unknown): ReadonlyArray<unknown> => {
  if (Cause.isCause(error)) return reasonsOf(error)
  if (Array.isArray(error)) return error
  if (!Predicate.isObject(error)) return []
  const parts = [
    error.cause,
    ...Array.isArray(error.errors) ? error.errors : [],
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
