/**
 * The savepoints of a transaction, by SQLite's rules. If several have the same name, that name
 * refers to the latest of them.
 */
export class Savepoints<Savepoint extends { readonly name: string }> {
  readonly #stack: Array<Savepoint> = []
  /** The oldest comes first. */
  readonly all: ReadonlyArray<Savepoint> = this.#stack

  add(savepoint: Savepoint): void {
    this.#stack.push(savepoint)
  }

  /** Returns the position in `all`, or -1. */
  indexOf(name: string): number {
    return this.#stack.findLastIndex((one) => one.name === name)
  }

  /**
   * Performs `release` or `rollback to`, and returns the savepoint if it exists. Both remove all
   * later savepoints, and `release` also removes the named one.
   */
  unwind(kind: "release" | "rollback to", name: string): Savepoint | undefined {
    const at = this.indexOf(name)
    const savepoint = this.#stack[at]
    if (savepoint !== undefined) this.#stack.length = kind === "release" ? at : at + 1
    return savepoint
  }
}
