/**
 * The tests that every `Storage` must pass.
 *
 * @since 0.3.0
 */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type { Identity, Storage, StorageError } from "../../services/Storage.ts"
import { type Check, checksOf } from "./Check.ts"
import { installing } from "./InstallClaims.ts"
import { log } from "./LogClaims.ts"
import { compacting, saving } from "./SnapshotClaims.ts"
import { walkOf } from "./StorageWalk.ts"

export { type Check, ContractViolated } from "./Check.ts"

/**
 * Options that limit how long the checks run.
 *
 * @category options
 * @since 0.3.0
 */
export interface Options {
  /**
   * The number of checks that run a random sequence of writes, snapshots and restarts, each with
   * its own seed. They form the group "walks". Default: 4.
   */
  readonly seeds?: number | undefined
  /** The time limit of each check. Default: 20 seconds. */
  readonly timeout?: Duration.Input | undefined
}

/**
 * Returns the checks of a storage, in the groups "log", "snapshots" and "walks".
 *
 * **Details**
 *
 * `create` returns the layer of a new, empty storage for `owner`. Building that layer again must
 * open the same storage again. If the storage lacks an optional method, the checks of that method
 * pass.
 *
 * **Gotchas**
 *
 * The checks close a storage cleanly before they reopen it. They simulate no crash, so they don't
 * notice a missing `fsync`.
 *
 * **Example** (Checking the storage in memory)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { StorageMemory } from "titan-raft"
 * import { StorageContract } from "titan-raft/testing"
 *
 * const checks = StorageContract.checks((owner) =>
 *   Effect.sync(() => StorageMemory.layer({ disk: StorageMemory.makeDisk(owner) }))
 * )
 *
 * const program = Effect.forEach(checks, ({ run }) => run)
 * ```
 *
 * @category constructors
 * @since 0.3.0
 */
export const checks = <E>(
  create: (owner: Omit<Identity, "diskId">) => Effect.Effect<Layer.Layer<Storage, StorageError>, E, Scope.Scope>,
  options: Options = {}
): ReadonlyArray<Check> => {
  const snapshots = [...saving, ...installing, ...compacting]
  const walks = Array.from({ length: options.seeds ?? 4 }, (_, i) => walkOf(i + 1))
  const created = Effect.orDie(Effect.suspend(() => create({ clusterId: "c1", nodeId: "n1" })))
  return checksOf({ log, snapshots, walks }, created, options.timeout)
}
