/**
 * Notices when a handler tests a step's error for a class that the worker's option `errors` lacks.
 * The handler gets a copy of the error without that class, so `instanceof` would be false, and the
 * job would take the wrong branch.
 *
 * Only the class itself learns of such a test, through `Symbol.hasInstance`. So this works only in
 * a process in which a step has thrown an error of that class.
 */
import { propertiesOf } from "../../../../../support/Properties.ts"
import type { ErrorClass } from "../../../model/JobOptions.ts"
import { isCopy } from "./ErrorCopy.ts"
import { classOf, nameOf, prototypesOf, type StoredError } from "./StoredErrors.ts"

interface Watched {
  /** The stored names of the original error's classes. */
  readonly classes: ReadonlyArray<string>
  readonly onTest: (className: string) => void
}

const watchedCopies = new WeakMap<object, Watched>()

const seenNames = new Set<string>()

const inherits = Function.prototype[Symbol.hasInstance]

/** Works like the ordinary `instanceof` for every value but a watched copy. */
function hasInstance(this: ErrorClass, value: unknown): boolean {
  if (inherits.call(this, value)) return true
  const watched = watchedCopies.get(propertiesOf(value))
  if (watched?.classes.includes(nameOf(this.prototype)) !== true) return false
  watched.onTest(this.name)
  return true
}

/** Lets the classes of `error`, which a step has thrown, report tests of its copies. */
export const prepare = (error: unknown, listed: ReadonlyArray<ErrorClass>): void => {
  if (!(error instanceof Error) || isCopy(error)) return
  for (const prototype of prototypesOf(error)) {
    const errorClass: unknown = prototype.constructor
    if (classOf(nameOf(prototype), listed) !== undefined) return
    if (typeof errorClass !== "function") continue
    // A class with its own `instanceof` can recognize a copy by its fields.
    if (errorClass[Symbol.hasInstance] === inherits) {
      Reflect.defineProperty(errorClass, Symbol.hasInstance, { value: hasInstance, configurable: true })
    }
    if (errorClass[Symbol.hasInstance] === hasInstance) seenNames.add(nameOf(prototype))
  }
}

/** Returns true if this process notices tests for the class with this stored name. */
export const isPrepared = (className: string): boolean => seenNames.has(className)

/** Calls `onTest` whenever code tests `copy` for a class that only the original had. */
export const watch = (copy: unknown, { value }: StoredError, onTest: Watched["onTest"]): void => {
  if (typeof value !== "object" || value?.type !== "object") return
  watchedCopies.set(propertiesOf(copy), { classes: value.classes, onTest })
}
