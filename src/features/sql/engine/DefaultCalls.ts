/**
 * Lets a statement compile although the default of a column calls a refused function.
 *
 * From version 3.54, SQLite asks the authorizer about the functions in a default whenever a
 * statement declares, fills or only reads that column. Refusing them would make stored tables
 * unreadable, and would change the results of old logs. The authorizer gets the same arguments as
 * for other calls. But the answer `SQLITE_IGNORE` tells them apart: it fails the statement for a
 * call in a default, and turns any other call into null.
 */
import { constants } from "../model/Sqlite.ts"
import { toFailure } from "./Failures.ts"

const { SQLITE_DENY, SQLITE_IGNORE, SQLITE_OK } = constants

export class DefaultCalls {
  #answerAt: ((position: number) => number) | undefined
  #count = 0

  /** Answers the next call of a refused function. Returns `undefined` outside `compile`. */
  answer(): number | undefined {
    return this.#answerAt?.(this.#count++)
  }

  #attempt<A>(prepare: () => A, answerAt: (position: number) => number): A {
    this.#answerAt = answerAt
    this.#count = 0
    try {
      return prepare()
    } finally {
      this.#answerAt = undefined
    }
  }

  #isInDefault(prepare: () => unknown, position: number): boolean {
    try {
      this.#attempt(prepare, (at) => at === position ? SQLITE_IGNORE : SQLITE_OK)
      return false
    } catch (error) {
      // `toFailure` throws the errors of the host, which must not decide the result of a command.
      return toFailure(error, 0).message.startsWith("not authorized to use function")
    }
  }

  /** Returns the result of `prepare`, and whether a default has called a refused function. */
  compile<A>(prepare: () => A): readonly [A, boolean] {
    try {
      const compiled = this.#attempt(prepare, () => SQLITE_OK)
      if (this.#count === 0) return [compiled, false]
    } catch (error) {
      if (this.#count === 0) throw error
    }
    // Search for the first call outside a default. Bisect, because a definition can have thousands
    // of calls, and SQLite reports those of its defaults first. Other statements can mix both
    // kinds, so `Transaction` also checks their bytecode.
    let low = 0
    for (let high = this.#count, middle = 0; low < high; middle = (low + high) >> 1) {
      if (this.#isInDefault(prepare, middle)) low = middle + 1
      else high = middle
    }
    return [this.#attempt(prepare, (at) => at < low ? SQLITE_OK : SQLITE_DENY), low > 0]
  }
}
