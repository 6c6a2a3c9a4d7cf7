/**
 * Changes the members of a cluster that was just restored or recovered, as the manual advises: the
 * other servers join, and some then lose their disks, are removed, and return empty. The plan's
 * faults go on meanwhile. More are aimed at each catch-up, because it takes only milliseconds.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Semaphore from "effect/Semaphore"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import type { Status } from "../../../src/services/RaftNode.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import type { Stage } from "../../../src/testing/programs/Stage.ts"
import type { ReplaceableServers } from "./ReplaceableServers.ts"

/** The time for one step. It is longer than the faults of any plan last. */
const patienceMs = 600_000

const catchUpFaults = ["nothing", "stall", "stall", "restart", "restart", "crash of the leader"] as const

interface Parts {
  readonly stage: Stage
  readonly servers: ReplaceableServers
  readonly draws: Draws
  /** Is held while the cluster is replaced. */
  readonly replacing: Semaphore.Semaphore
}

/** The changes of one cluster. They end early if another one replaces it. */
export class MemberChanges {
  readonly #parts: Parts
  readonly #cluster: number
  /** The servers that were started with an empty disk, to join the cluster. */
  readonly #emptied = new Set<NodeId>()

  constructor(parts: Parts) {
    this.#parts = parts
    this.#cluster = parts.servers.clusters
  }

  /** Ends with all servers as voters. */
  readonly run: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { draws, servers } = this.#parts
    const founders = servers.members
    for (const id of draws.shuffled(servers.ids)) {
      if (!servers.members.includes(id)) yield* this.#empty(id)
      yield* this.#join(id)
    }
    for (let left = draws.between(1, 2); left > 0; left--) {
      const id = draws.pick(draws.happens(0.7) ? founders : servers.ids)
      yield* Effect.sleep(draws.between(1, 2000))
      if (draws.happens(0.5)) yield* this.#act(`${id} fails`, servers.crash(id))
      yield* this.#change({ _tag: "Remove", id })
      yield* Effect.sleep(draws.between(1, draws.pick([5, 2000])))
      yield* this.#empty(id)
      yield* this.#join(id)
    }
  })

  get #isReplaced(): boolean {
    return this.#parts.servers.clusters !== this.#cluster
  }

  /** Runs an effect on the servers, unless they belong to another cluster by now. */
  #act(text: string, effect: Effect.Effect<void>): Effect.Effect<void> {
    const { replacing, stage } = this.#parts
    return replacing.withPermit(Effect.suspend(() => {
      if (this.#isReplaced) return Effect.void
      stage.note(text)
      return Effect.map(Effect.as(effect, stage.troubles.begin("Unreachable")), (end) => end())
    }))
  }

  #empty(id: NodeId): Effect.Effect<void> {
    this.#emptied.add(id)
    return this.#act(`${id} starts with an empty disk`, this.#parts.servers.startEmpty(id))
  }

  /** Repeats `attempt` until it returns true. */
  #until(what: string, attempt: Effect.Effect<boolean>, pauseMs = 50): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const { stage } = this.#parts
      const untilMs = stage.nowMs + patienceMs
      const end = stage.troubles.begin("Unreachable")
      while (!this.#isReplaced && stage.violation === undefined && !(yield* attempt)) {
        if (stage.nowMs > untilMs) stage.fail("Liveness", `the operator has waited ${patienceMs} ms for ${what}`)
        yield* Effect.sleep(pauseMs)
      }
      end()
    })
  }

  #status(id: NodeId | undefined): Effect.Effect<Status | undefined> {
    const { servers } = this.#parts
    return Effect.suspend(() =>
      id !== undefined && !this.#isReplaced && servers.running().includes(id)
        ? servers.node(id).status
        : Effect.undefined
    )
  }

  /** Returns once the change is committed. */
  #change(change: Configuration.Change): Effect.Effect<void> {
    const { servers, stage } = this.#parts
    const ask = Effect.gen({ self: this }, function*() {
      const leader = yield* servers.leader
      if (leader === undefined || this.#isReplaced || !servers.running().includes(leader)) return false
      const answer = yield* Effect.option(Effect.timeout(servers.node(leader).reconfigure([change]), 5000))
      if (Option.isSome(answer)) stage.note(`${leader} has committed: ${change._tag} ${change.id}`)
      return Option.isSome(answer)
    })
    return this.#until(`${change._tag} ${change.id}`, ask)
  }

  #join(id: NodeId): Effect.Effect<void> {
    const { servers } = this.#parts
    const isVoter = Effect.map(
      Effect.flatMap(Effect.suspend(() => servers.leader), (leader) => this.#status(leader)),
      (status) => status?.isConfigurationCommitted === true && Configuration.isVoter(status.configuration, id)
    )
    const add = this.#change({ _tag: "Add", id, address: undefined, becomes: "Voter" })
    return Effect.andThen(
      Effect.all([add, this.#disturbCatchUp(id)], { concurrency: 2 }),
      this.#until(`the promotion of ${id}`, isVoter)
    )
  }

  /** Strikes when an empty server has its first snapshot, but not the entries after it. */
  readonly #disturbCatchUp = Effect.fnUntraced({ self: this }, function*(this: MemberChanges, id: NodeId) {
    const { draws, servers, stage } = this.#parts
    const fault = draws.pick(catchUpFaults)
    if (fault === "nothing" || (yield* this.#status(id))?.lastLogIndex !== 0) return
    const hasState = Effect.map(this.#status(id), (status) => (status?.lastLogIndex ?? 0) > 0)
    yield* this.#until(`the first snapshot of ${id}`, hasState, 2)
    const end = stage.troubles.begin("Unreachable")
    const { network } = servers
    if (fault === "crash of the leader") {
      const leader = yield* servers.leader
      if (leader !== undefined) yield* this.#act(`${leader} crashes while ${id} catches up`, servers.crash(leader))
    } else {
      yield* this.#act(`${id} is cut off in its catch-up`, Effect.sync(() => network?.isolate(id)))
    }
    if (fault === "restart") yield* this.#act(`${id} restarts`, Effect.andThen(servers.crash(id), this.#startAll))
    yield* Effect.sleep(draws.between(1, 5000))
    const status = yield* this.#status(id)
    // The operator removes nobody meanwhile, so the other servers still vote. The only founder of a
    // cluster without a backup also begins with an empty log, but it rightly leads alone.
    if (status?.role === "Leader" && status.configuration.voters.length === 1) {
      if (!this.#emptied.has(id)) stage.note(`${id} has founded the cluster with an empty log, and leads alone`)
      else stage.fail("an empty server has no former rights", `${id} leads alone, after an old snapshot`)
    }
    network?.heal()
    yield* this.#act("all servers run", this.#startAll)
    end()
  })

  readonly #startAll: Effect.Effect<void> = Effect.suspend(() => this.#parts.servers.start)
}
