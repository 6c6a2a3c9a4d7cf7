/**
 * The copy of a stored error, which later runs get. It notices when the work looks at a part that
 * it lacks, because only then can the work treat it differently from the original.
 */
import * as Cause from "effect/Cause"
import type { ErrorClass } from "../../../model/JobOptions.ts"
import { classOf, type StoredError, type StoredObject, type StoredValue } from "./StoredErrors.ts"

const copies = new WeakSet<object>()

/** Titan must pass such an error on without looking at it. */
export const isCopy = (error: unknown): boolean => copies.has(Object(error))

export class ErrorCopy {
  readonly #listed: ReadonlyArray<ErrorClass>
  readonly #className: string | undefined
  readonly cause: Cause.Cause<unknown>
  /** The missing parts that code has looked at, such as "the field response.data". */
  readonly missed = new Set<string>()
  /** True if its class is in the worker's option `errors`. */
  readonly isListed: boolean

  constructor({ isDefect, value }: StoredError, listed: ReadonlyArray<ErrorClass>) {
    this.#listed = listed
    this.#className = typeof value === "object" && value?.type === "object" ? value.classes[0] : undefined
    const error = this.#toValue(value, "")
    copies.add(Object(error))
    this.cause = isDefect === true ? Cause.die(error) : Cause.fail(error)
    this.isListed = listed.some((one) => error instanceof one)
    this.missed.clear()
  }

  /** Counts a missing class as missed, because checks of symbols or private fields go unnoticed. */
  suspectClass(): void {
    if (this.#className !== undefined && classOf(this.#className, this.#listed) === undefined) {
      this.missed.add(`the class ${this.#className}`)
    }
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
      const get = (): unknown => {
        this.missed.add(`the field ${path}${name}`)
        return value
      }
      // A gap is not enumerable, so that logging the error does not count as a look at it.
      if (typeof stored !== "object" || stored?.type !== "gap") set(value)
      else Object.defineProperty(target, name, { get, set, enumerable: false, configurable: true })
    }
    return target
  }

  /** Creates an instance of the nearest known class. Its constructor's arguments are not known. */
  #create({ classes, hidden = {} }: StoredObject): object {
    const known = classes.map((name) => classOf(name, this.#listed))
    const nearest = known.find((one) => one !== undefined)
    if (nearest === DOMException) return new DOMException(String(hidden.message), String(hidden.name))
    const instance = classes.includes("Error") ? new Error() : {}
    const prototype: object = nearest?.prototype ?? Object.prototype
    if (classes.length === 0 || known[0] !== undefined) return Object.setPrototypeOf(instance, prototype)
    const miss = <A>(result: A): A => {
      this.missed.add(`the class ${classes[0]}`)
      return result
    }
    // This stands in for the class. `instanceof` and the lookup of a method pass through it.
    const standIn = new Proxy(Object.create(prototype), {
      getPrototypeOf: () => miss(prototype),
      get: (target, name, receiver) => {
        const found: unknown = Reflect.get(target, name, receiver)
        const mayBeMember = found === undefined && typeof name === "string" && !probed.test(name)
        return mayBeMember || name === "constructor" ? miss(found) : found
      }
    })
    return Object.setPrototypeOf(instance, standIn)
  }
}

/** Effect and promises look for these members on any value. */
const probed = /^(?:~|then$|cause$|_tag$)/
