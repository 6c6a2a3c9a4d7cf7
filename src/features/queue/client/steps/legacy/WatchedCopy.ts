/**
 * The copy of a step's stored error, which a handler of `queue.work` gets when it runs again. The
 * copy records when the handler looks at a part that was not stored, because only then can the
 * handler treat the copy differently from the original.
 *
 * Only stored jobs need this: those whose steps began in `queue.work` (`ReleasedRules.ts`).
 */
import * as Cause from "effect/Cause"
import type { ErrorClass } from "../../../model/JobOptions.ts"
import { ErrorCopy, type Gaps } from "../records/ErrorCopy.ts"
import type { StoredError } from "../records/StoredErrors.ts"

/** Effect and promises look for these members on any value, so such a read isn't recorded. */
const probed = /^(?:~|then$|cause$|_tag$)/

const watchedGaps = (missed: Set<string>): Gaps => {
  const miss = <A>(part: string, result: A): A => {
    missed.add(part)
    return result
  }
  return {
    field: (shown, path, set) => ({ get: () => miss(`the field ${path}`, shown), set }),
    // A proxy replaces the missing class's prototype, to record `instanceof` and method lookups.
    prototype: (className, nearest) =>
      new Proxy(Object.create(nearest), {
        getPrototypeOf: () => miss(`the class ${className}`, nearest),
        get: (target, name, receiver) => {
          const found: unknown = Reflect.get(target, name, receiver)
          const mayBeMember = found === undefined && typeof name === "string" && !probed.test(name)
          return mayBeMember || name === "constructor" ? miss(`the class ${className}`, found) : found
        }
      })
  }
}

export class WatchedCopy extends ErrorCopy {
  /** The missing parts that code has looked at, such as "the field response.data". */
  readonly missed: Set<string>
  /** True if the error's class is in the worker's option `errors`. */
  readonly isListed: boolean

  constructor(stored: StoredError, listed: ReadonlyArray<ErrorClass>) {
    const missed = new Set<string>()
    super(stored, listed, watchedGaps(missed))
    this.isListed = listed.some((one) => Cause.squash(this.cause) instanceof one)
    missed.clear()
    this.missed = missed
  }

  /**
   * Assumes that the handler has tested for the error's class, if the copy lacks it. A test that
   * uses a symbol or a private field can't be detected.
   */
  suspectClass(): void {
    if (this.missingClass !== undefined) this.missed.add(`the class ${this.missingClass}`)
  }
}
