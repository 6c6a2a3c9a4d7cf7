/** A bounded cache whose keys are the texts of recent statements. */
import * as Keepable from "../../../support/Keepable.ts"

const entriesMax = 1000
const charactersMax = 1 << 20

export class TextCache<A> {
  readonly #entries = new Map<string, A>()
  #characters = 0

  get(sql: string): A | undefined {
    return this.#entries.get(sql)
  }

  /**
   * Stores `value` and returns it. A full cache is simply emptied, which is rare because most
   * programs have few statements.
   */
  set(sql: string, value: A): A {
    if (this.#entries.size >= entriesMax || this.#characters > charactersMax) this.clear()
    const isNew = !this.#entries.has(sql)
    if (isNew) this.#characters += sql.length
    this.#entries.set(isNew ? Keepable.text(sql) : sql, value)
    return value
  }

  clear(): void {
    this.#entries.clear()
    this.#characters = 0
  }
}
