/**
 * Compares the servers' copies of a database from time to time. Each server hashes its copy at the
 * same command, in a process of its own. The leader then puts its hashes into the log.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { createHash } from "node:crypto"
import type { ProposeError } from "../../../services/RaftErrors.ts"
import type { ApplyToStore, Committed, Leader } from "../../../services/StateMachine.ts"
import type { Comparison as Result } from "../../../services/status/MachineStatus.ts"
import { type Command, decode, encode, type TableHash } from "../model/Comparison.ts"
import type { Replica } from "./Replica.ts"

/** The shortest time between two comparisons. A new leader waits for a tenth of the time. */
const intervalMsMin = 600_000

/** Larger databases are compared more rarely: one of 10 GB once a day. */
const intervalMsPerByte = 86_400_000 / 1e10

/** The least time that servers get to start their process, and the longest that it waits. */
const [startMs, readyMsMax] = [3000, 60_000]

/** The most tables that a status names. */
const namedMax = 20

type Hashes = Extract<Command, { readonly _tag: "Compared" }>

const differences = (own: ReadonlyArray<TableHash>, others: ReadonlyArray<TableHash>): Array<string> => {
  const [a, b] = [own, others].map((all) => new Map(all.map(({ hash, table }) => [table, hash])))
  return [...new Set([...own, ...others].map(({ table }) => table))].filter((table) => a?.get(table) !== b?.get(table))
}

export class Comparison {
  readonly #replica: Replica
  readonly #path: string
  readonly #scope: Scope.Scope
  /** The result of the latest comparison in which this server has taken part since it started. */
  latest: Result | undefined
  #isChanged = false
  #running: Fiber.Fiber<void> | undefined
  /** Set while the process is ready. It gets the revision that the process reads. */
  #begun: Deferred.Deferred<number> | undefined
  #own: Hashes | undefined
  #ofLeader: Hashes | undefined

  constructor(replica: Replica, path: string, scope: Scope.Scope) {
    this.#replica = replica
    this.#path = path
    this.#scope = scope
  }

  /** Publishes the result, once this server has both its own hashes and those of the leader. */
  #conclude(): Effect.Effect<void> {
    const [own, ofLeader] = [this.#own, this.#ofLeader]
    if (own === undefined || own.revision !== ofLeader?.revision) return Effect.void
    const differing = differences(own.hashes, ofLeader.hashes).slice(0, namedMax)
    const hash = createHash("sha256").update(encode(own)).digest("hex").slice(0, 16)
    this.latest = { revision: own.revision, hash, differing }
    return differing.length === 0 ? Effect.void : Effect.annotateLogs(
      Effect.logError("a database differs from the leader's copy; titan doctor tells which server to replace"),
      { path: this.#path, tables: differing.join(", "), revision: own.revision }
    )
  }

  #hash(): Effect.Effect<void> {
    const { hasher } = this.#replica
    return Effect.gen({ self: this }, function*() {
      yield* hasher.call("prepare", [])
      const begun = this.#begun = Deferred.makeUnsafe<number>()
      const revision = yield* Effect.timeoutOption(Deferred.await(begun), readyMsMax)
      if (revision._tag === "None") return
      this.#own = { _tag: "Compared", revision: revision.value, hashes: yield* hasher.call("hash", []) }
      yield* this.#conclude()
    }).pipe(
      Effect.catch(({ message }) =>
        Effect.annotateLogs(Effect.logWarning("cannot compare a database"), { path: this.#path, problem: message })
      ),
      Effect.ensuring(Effect.suspend(() => {
        this.#begun = undefined
        return hasher.stop
      }))
    )
  }

  /** Runs between two commands. A server whose process is not ready takes no part. */
  #obey(command: Command, index: number): Effect.Effect<void> {
    if (this.#replica.state.revision !== index) return Effect.void
    if (command._tag === "Compared") {
      this.#ofLeader = command
      return this.#conclude()
    }
    if (command._tag === "Prepare") {
      // A new leader may begin again while the hash for the last one is being computed.
      const earlier = this.#running === undefined ? Effect.void : Fiber.interrupt(this.#running)
      this.#begun = undefined
      return Effect.map(Effect.forkIn(Effect.andThen(earlier, this.#hash()), this.#scope), (fiber) => {
        this.#running = fiber
      })
    }
    const begun = this.#begun
    this.#begun = undefined
    this.#isChanged = false
    if (begun === undefined) return Effect.void
    return Effect.ignore(Effect.andThen(this.#replica.hasher.call("begin", []), Deferred.succeed(begun, index)))
  }

  /** Applies commands, and pauses after each one that belongs to a comparison. */
  apply(commands: ReadonlyArray<Committed>, store?: ApplyToStore): Effect.Effect<ReadonlyArray<Uint8Array>> {
    const at = commands.findIndex(({ command }) => decode(command) !== undefined)
    const committed = commands[at]
    this.#isChanged ||= at !== 0
    if (committed === undefined) return this.#replica.apply(commands, store)
    return Effect.gen({ self: this }, function*() {
      const replies = yield* this.#replica.apply(commands.slice(0, at + 1), store)
      yield* this.#obey(decode(committed.command) as Command, committed.index)
      return at + 1 === commands.length ? replies : [...replies, ...yield* this.apply(commands.slice(at + 1), store)]
    })
  }

  /** Returns false if the leader has got no hashes. */
  #lead({ propose }: Leader): Effect.Effect<boolean, ProposeError> {
    return Effect.gen({ self: this }, function*() {
      const before = this.#own
      yield* propose(encode({ _tag: "Prepare" }))
      // The other servers get three times as long as the leader has needed, if that is long.
      let waitedMs = 0
      for (; this.#begun === undefined && waitedMs < readyMsMax / 4; waitedMs += 1000) yield* Effect.sleep(1000)
      yield* Effect.sleep(Math.max(startMs, 2 * waitedMs))
      yield* propose(encode({ _tag: "Compare" }))
      if (this.#running !== undefined) yield* Fiber.await(this.#running)
      if (this.#own === undefined || this.#own === before) return false
      yield* propose(encode(this.#own))
      return true
    })
  }

  /** A new leader compares once in any case, because the last one may have been replaced. */
  whileLeading(leader: Leader): Effect.Effect<never> {
    const intervalMs = (): number => Math.max(intervalMsMin, this.#replica.state.bytes * intervalMsPerByte)
    return Effect.gen({ self: this }, function*() {
      yield* Effect.sleep(intervalMs() / 10)
      for (let isDue = true;; yield* Effect.sleep(intervalMs())) {
        if (this.#replica.state.revision === 0 || !(isDue || this.#isChanged)) continue
        isDue = !(yield* Effect.orElseSucceed(this.#lead(leader), () => false))
      }
    })
  }
}
