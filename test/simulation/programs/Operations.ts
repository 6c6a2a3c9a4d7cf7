/** The faults that an operator causes: in the store, and with a cluster and its members. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import type { Draws } from "../../../src/testing/Draws.ts"
import { atOnce, type Ending } from "../../../src/testing/programs/Injector.ts"
import type { Operation } from "../../../src/testing/programs/plan.ts"
import type { Program } from "../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../src/testing/programs/Stage.ts"
import { MemberChanges } from "./MemberChanges.ts"
import type { Backup, ReplaceableServers } from "./ReplaceableServers.ts"

/** The sizes of the values that fill a store, down to the last byte. */
const fillBytes = [1 << 14, 1 << 10, 64, 1]

export class Operations {
  /** Two replacements at once would give the servers of one cluster different disks. */
  readonly #replacing = Semaphore.makeUnsafe(1)
  readonly #stage: Stage
  readonly #servers: ReplaceableServers
  readonly #draws: Draws
  readonly #operator: Program
  /** Decides the changes of members. Without it, there are none. */
  readonly #memberDraws: Draws | undefined
  #backup: Backup | undefined
  #changedCluster = 0

  constructor(stage: Stage, servers: ReplaceableServers, operator: Program, draws: Draws, memberDraws?: Draws) {
    this.#memberDraws = servers.ids.length > 1 ? memberDraws : undefined
    this.#stage = stage
    this.#servers = servers
    this.#draws = draws
    this.#operator = operator
  }

  /** Begins a fault, and returns how it ends. */
  readonly begin = (fault: Operation): Effect.Effect<Ending> => {
    switch (fault._tag) {
      case "Revoke":
        return Effect.as(this.#revoke(fault.luck), atOnce)
      case "FullStore":
        return this.#fill
      case "Restore":
        return this.#restore
      case "Recover":
        return Effect.map(this.#recover, () => ({ end: this.#changeMembers() }))
      case "CreateAnew":
        return Effect.as(this.#replace(this.#servers.create()), atOnce)
      default:
        return fault satisfies never
    }
  }

  /** Does what an operator would do, if the cluster answers in time. */
  #operate<A, E>(effect: Effect.Effect<A, E>): Effect.Effect<void> {
    return this.#operator.run(Effect.ignore(Effect.timeoutOption(effect, 5000)))
  }

  #revoke(luck: number): Effect.Effect<void> {
    const { leases } = this.#operator.store
    return Effect.gen({ self: this }, function*() {
      const end = this.#stage.troubles.begin("Revoked")
      yield* this.#operate(Effect.flatMap(leases.list, (all) => {
        const lease = all[luck % Math.max(1, all.length)]
        return lease === undefined ? Effect.void : leases.revoke(lease)
      }))
      end()
    })
  }

  readonly #fill = Effect.gen({ self: this }, function*() {
    const { store } = this.#operator
    const fill = Effect.gen(function*() {
      for (const bytes of fillBytes) {
        for (let i = 0;; i++) {
          const error = yield* Effect.flip(Effect.asVoid(store.put(`filling/${bytes}/${i}`, "x".repeat(bytes)))).pipe(
            Effect.catch(() => Effect.undefined)
          )
          if (error !== undefined) break
        }
      }
    })
    yield* this.#operate(fill)
    const empty = store.deleteRange("filling/")
    const emptied = Effect.retry(empty, { schedule: Schedule.spaced(500), times: 1000 })
    return { end: this.#operator.run(Effect.ignore(emptied)) }
  })

  /** Takes a backup at the beginning of the fault, and restores it at its end. */
  readonly #restore: Effect.Effect<Ending> = Effect.gen({ self: this }, function*() {
    const running = this.#servers.running()
    const taken = running.length === 0 ? undefined : yield* this.#servers.backup(this.#draws.pick(running))
    this.#backup = taken ?? this.#backup
    const { ids } = this.#servers
    // The manual also allows to restore one server, which the others join.
    const restored = this.#memberDraws?.happens(0.5) === true ? [this.#memberDraws.pick(ids)] : ids
    const restore = this.#replace(Effect.suspend(() => this.#servers.create(this.#backup, restored)))
    return { end: Effect.andThen(restore, () => this.#changeMembers()) }
  })

  readonly #recover: Effect.Effect<void> = this.#replace(
    Effect.suspend(() => this.#servers.recover(this.#draws.pick(this.#servers.members)))
  )

  /** Returns the changes of the present cluster. Only one operator changes a cluster. */
  #changeMembers(): Effect.Effect<void> {
    const servers = this.#servers
    const draws = this.#memberDraws?.fork()
    if (draws === undefined || servers.clusters === this.#changedCluster) return Effect.void
    this.#changedCluster = servers.clusters
    return new MemberChanges({ stage: this.#stage, servers, draws, replacing: this.#replacing }).run
  }

  /** Runs an effect that puts another cluster in the place of the present one. */
  #replace(replacement: Effect.Effect<void>): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      if (this.#servers.clusters === 0) return
      const end = this.#stage.troubles.begin("Replaced")
      yield* this.#replacing.withPermit(replacement)
      end()
    })
  }
}
