/**
 * Changes of the message storage that are applied together, or not at all.
 *
 * A transaction collects changes and commits them at its end, in one entry of the log. Until then,
 * only the transaction itself sees them.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"

/** Several writes that are applied together, if their conditions hold. */
export interface Change {
  readonly exists?: ReadonlyArray<string>
  readonly missing?: ReadonlyArray<string>
  /** The change applies only if no other runner owns these shards. */
  readonly shards?: ReadonlyArray<string>
  readonly puts?: ReadonlyArray<readonly [key: string, value: string]>
  /** Deletes these keys. */
  readonly removes?: ReadonlyArray<string>
  /** Deletes all keys with these prefixes. */
  readonly deletes?: ReadonlyArray<string>
}

export class Transaction {
  readonly #parent: Transaction | undefined
  readonly #changes: Array<Change> = []
  readonly #onCommit: Array<() => void> = []
  /** False once the transaction has ended. A fiber that outlives it then writes directly. */
  isOpen = true
  isCommitting = false

  constructor(parent: Transaction | undefined) {
    this.#parent = parent
  }

  /** True until the changes are stored or given up. */
  get isPending(): boolean {
    return this.isOpen || this.isCommitting || this.#parent?.isPending === true
  }

  /**
   * Returns the value that this transaction or an outer one has written to a key, `null` if it has
   * deleted the key, and `undefined` if it has not touched the key.
   */
  valueOf(key: string): string | null | undefined {
    for (const { deletes, puts, removes } of this.#changes.toReversed()) {
      const put = puts?.find(([written]) => written === key)
      if (put !== undefined) return put[1]
      if (removes?.includes(key) || deletes?.some((prefix) => key.startsWith(prefix))) return null
    }
    return this.#parent?.valueOf(key)
  }

  add(change: Change): void {
    this.#changes.push(change)
  }

  onCommit(action: () => void): void {
    this.#onCommit.push(action)
  }

  /** Adds the changes to those of the outer transaction. */
  mergeInto(outer: Transaction): void {
    for (const change of this.#changes) outer.add(change)
    for (const action of this.#onCommit) outer.onCommit(action)
  }

  committed(): void {
    for (const action of this.#onCommit) action()
  }

  /**
   * Merges all changes into one. It leaves out conditions on keys that an earlier change of this
   * transaction wrote, because such a condition was already checked against that earlier write.
   */
  get whole(): Change {
    const puts = new Map<string, string>()
    const removes = new Set<string>()
    const deletes = new Set<string>()
    const conditions = { exists: new Set<string>(), missing: new Set<string>(), shards: new Set<string>() }
    const isWritten = (key: string) =>
      puts.has(key) || removes.has(key) || [...deletes].some((prefix) => key.startsWith(prefix))
    for (const change of this.#changes) {
      for (const key of change.exists ?? []) if (!isWritten(key)) conditions.exists.add(key)
      for (const key of change.missing ?? []) if (!isWritten(key)) conditions.missing.add(key)
      for (const shard of change.shards ?? []) conditions.shards.add(shard)
      for (const prefix of change.deletes ?? []) {
        deletes.add(prefix)
        for (const key of [...puts.keys(), ...removes]) {
          if (!key.startsWith(prefix)) continue
          puts.delete(key)
          removes.delete(key)
        }
      }
      for (const key of change.removes ?? []) {
        puts.delete(key)
        removes.add(key)
      }
      for (const [key, value] of change.puts ?? []) {
        removes.delete(key)
        puts.set(key, value)
      }
    }
    return {
      exists: [...conditions.exists],
      missing: [...conditions.missing],
      shards: [...conditions.shards],
      puts: [...puts],
      removes: [...removes],
      deletes: [...deletes]
    }
  }
}

/** The transaction of the running fiber. */
export const Current = Context.Reference<Transaction | undefined>("titan/cluster/Transaction", {
  defaultValue: () => undefined
})

/** Returns the transaction that the writes of this fiber belong to. */
export const current: Effect.Effect<Transaction | undefined> = Effect.map(
  Current,
  (transaction) => transaction?.isOpen === true ? transaction : undefined
)

/**
 * Runs an effect in a transaction. If the effect fails, nothing is written. A commit that fails is
 * a defect, because `Sharding` expects only the errors of the effect.
 */
export const run = <A, E, R, E2>(
  effect: Effect.Effect<A, E, R>,
  commit: (change: Change) => Effect.Effect<void, E2>
): Effect.Effect<A, E, R> =>
  Effect.uninterruptibleMask((restore) =>
    Effect.gen(function*() {
      const outer = yield* current
      const transaction = new Transaction(outer)
      const exit = yield* Effect.exit(restore(Effect.provideService(effect, Current, transaction)))
      transaction.isOpen = false
      if (Exit.isFailure(exit)) return yield* exit
      if (outer !== undefined) {
        transaction.mergeInto(outer)
        return yield* exit
      }
      transaction.isCommitting = true
      yield* Effect.ensuring(
        Effect.orDie(restore(commit(transaction.whole))),
        Effect.sync(() => transaction.isCommitting = false)
      )
      transaction.committed()
      return yield* exit
    })
  )
