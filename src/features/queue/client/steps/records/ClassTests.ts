/**
 * Notices when a handler tests a step's error for a class that the worker's option `errors` lacks.
 * The handler gets a copy of the error without that class, so `instanceof` would be false, and the
 * job would take the wrong branch.
 *
 * Only the tested class learns of such a test, through `Symbol.hasInstance`. A process that replays
 * a job knows that class only by its name. So this sets the method on `Error`, from which the class
 * inherits it. That happens when a handler first gets such a copy.
 */
import * as Arr from "effect/Array"
import { propertiesOf } from "../../../../../support/Properties.ts"
import type { ErrorClass } from "../../../model/JobOptions.ts"
import { isCopy } from "./ErrorCopy.ts"
import { classOf, nameOf, prototypesOf, type StoredError } from "./StoredErrors.ts"

interface Watched {
  /** The stored names of the classes that the original error had, and the copy lacks. */
  readonly missing: ReadonlyArray<string>
  readonly onTest: (className: string) => void
}

const watchedCopies = new WeakMap<object, Watched>()

const observed = new WeakSet<object>()

/** Leaves `instanceof` as it is for every value but a watched copy. */
const observe = (base: Function): void => {
  if (observed.has(base)) return
  observed.add(base)
  const before = base[Symbol.hasInstance]
  function hasInstance(this: ErrorClass, value: unknown): boolean {
    if (before.call(this, value)) return true
    const watched = watchedCopies.get(propertiesOf(value))
    if (watched?.missing.includes(nameOf(this.prototype)) !== true) return false
    watched.onTest(this.name)
    return true
  }
  Reflect.defineProperty(base, Symbol.hasInstance, { value: hasInstance, configurable: true })
}

/**
 * Covers the class of a thrown error if it doesn't use `extends Error`, as with `util.inherits`.
 * Such a class inherits nothing from `Error` itself, so only this process notices its tests.
 */
export const prepare = (error: unknown, listed: ReadonlyArray<ErrorClass>): void => {
  if (!(error instanceof Error) || isCopy(error)) return
  for (const prototype of prototypesOf(error)) {
    if (classOf(nameOf(prototype), listed) !== undefined) return
    const errorClass: unknown = prototype.constructor
    if (typeof errorClass === "function" && !Object.prototype.isPrototypeOf.call(Error, errorClass)) observe(errorClass)
  }
}

/** Calls `onTest` whenever code tests `copy` for a class that only the original had. */
export const watch = (
  copy: unknown,
  { value }: StoredError,
  listed: ReadonlyArray<ErrorClass>,
  onTest: Watched["onTest"]
): void => {
  if (typeof value !== "object" || value?.type !== "object") return
  const missing = Arr.takeWhile(value.classes, (name) => classOf(name, listed) === undefined)
  if (missing.length === 0) return
  observe(Error)
  watchedCopies.set(propertiesOf(copy), { missing, onTest })
}
