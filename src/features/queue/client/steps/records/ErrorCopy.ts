/** Rebuilds a failed step's error from its stored form, so that the job's handler can catch it. */
import * as Cause from "effect/Cause"
import { propertiesOf } from "../../../../../support/Properties.ts"
import type { ErrorClass } from "../../../model/JobOptions.ts"
import { classOf, type StoredError, type StoredObject, type StoredValue } from "./StoredErrors.ts"

const copies = new WeakSet<object>()

/**
 * Returns true if `error` was rebuilt from its stored form. Titan must pass such a copy to the
 * handler unread, because a `WatchedCopy` records which missing parts the handler looks at, and
 * would blame the handler for Titan's reads.
 */
export const isCopy = (error: unknown): boolean => copies.has(propertiesOf(error))

/** Supplies substitutes for the parts of an error that were not stored or can't be rebuilt. */
export interface Gaps {
  /**
   * Returns the property for a field whose real value was not stored. `shown` is the text that was
   * stored instead, if any, such as "<redacted>". `path` is like "response.data".
   */
  readonly field: (shown: unknown, path: string, set: (value: unknown) => void) => PropertyDescriptor
  /** Returns the prototype for a class that the worker doesn't know. */
  readonly prototype: (className: string, nearest: object) => object
}

const plainGaps: Gaps = {
  field: (value) => ({ value, writable: true }),
  // Make an empty class with that name, so that logs and the job's errors still show the name.
  prototype: (className, nearest) => {
    const value = Object.defineProperty(function() {}, "name", { value: className })
    value.prototype = Object.create(nearest, { constructor: { value, writable: true, configurable: true } })
    return value.prototype
  }
}

export class ErrorCopy {
  readonly #listed: ReadonlyArray<ErrorClass>
  readonly #gaps: Gaps
  readonly cause: Cause.Cause<unknown>
  /** The name of the error's class, if the worker doesn't know it. */
  readonly missingClass: string | undefined

  constructor({ isDefect, value }: StoredError, listed: ReadonlyArray<ErrorClass>, gaps: Gaps = plainGaps) {
    this.#listed = listed
    this.#gaps = gaps
    const name = typeof value === "object" && value?.type === "object" ? value.classes[0] : undefined
    this.missingClass = name !== undefined && classOf(name, listed) === undefined ? name : undefined
    const error = this.#toValue(value, "")
    copies.add(propertiesOf(error))
    this.cause = isDefect === true ? Cause.die(error) : Cause.fail(error)
  }

  #toValue(stored: StoredValue, path: string): unknown {
    if (typeof stored !== "object" || stored === null) return stored
    switch (stored.type) {
      case "object":
        return this.#fill(this.#fill(this.#create(stored), stored.fields, path, true), stored.hidden ?? {}, path, false)
      case "list":
        return this.#fill([], stored.items, path, true)
      case "date":
        return new Date(Number(stored.text))
      case "bigint":
        return BigInt(stored.text)
      case "number":
        return Number(stored.text)
      case "gap":
        return stored.text
      case "undefined":
        return undefined
    }
  }

  #fill(
    target: object,
    fields: StoredObject["fields"] | ReadonlyArray<StoredValue>,
    path: string,
    enumerable: boolean
  ) {
    for (const [name, stored] of Object.entries(fields)) {
      const value = this.#toValue(stored, `${path}${name}.`)
      const set = (given: unknown): void =>
        void Object.defineProperty(target, name, { value: given, enumerable, writable: true, configurable: true })
      if (typeof stored !== "object" || stored?.type !== "gap") set(value)
      else {
        Object.defineProperty(target, name, {
          ...this.#gaps.field(value, path + name, set),
          enumerable: false,
          configurable: true
        })
      }
    }
    return target
  }

  /**
   * Creates an instance of the error's class, or of the nearest ancestor that the worker knows. It
   * doesn't call the class's constructor, because the arguments are not known.
   */
  #create({ classes, hidden = {} }: StoredObject): object {
    const known = classes.map((name) => classOf(name, this.#listed))
    const nearest = known.find((one) => one !== undefined)
    if (nearest === DOMException) return new DOMException(String(hidden.message), String(hidden.name))
    const instance = classes.includes("Error") ? new Error() : {}
    const prototype: object = nearest?.prototype ?? Object.prototype
    const [name] = classes
    const isKnown = name === undefined || known[0] !== undefined
    return Object.setPrototypeOf(instance, isKnown ? prototype : this.#gaps.prototype(name, prototype))
  }
}
