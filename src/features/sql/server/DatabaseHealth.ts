/** Finds out whether this server can use its copy of a database. */
import * as Effect from "effect/Effect"
import type { MachineStatus } from "../../../services/status/MachineStatus.ts"
import type { Statement } from "../model/Messages.ts"
import { lacksRoom } from "./leader/DatabaseLeader.ts"
import type { Replica } from "./Replica.ts"

/** Succeeds on every connection that can open the file and parse its schema. */
const probe: Statement = { sql: "select 1 from sqlite_schema limit 1", values: [] }

const probeLimitMs = 10_000
const probePauseMs = 1000

/**
 * A server reports `Loading` only while it builds a file larger than this. A smaller one is written
 * in a moment, and all servers write one at a database's first command.
 */
const briefBuildBytes = 1 << 20

export class DatabaseHealth {
  readonly #replica: Replica
  readonly #fork: (work: Effect.Effect<void>) => unknown
  #isProbing = false
  #readProblem: string | undefined

  constructor(replica: Replica, fork: (work: Effect.Effect<void>) => unknown) {
    this.#replica = replica
    this.#fork = fork
  }

  /**
   * Runs `probe` in a reader process, and returns its error, if any. Errors of the file itself are
   * ignored here, because the replica reports them.
   */
  readonly #probe = Effect.fnUntraced(function*(this: DatabaseHealth): Effect.fn.Return<string | undefined> {
    const { present, readers, shown } = this.#replica
    const head = yield* shown
    if (typeof head === "string") return undefined
    const result = yield* Effect.result(readers.read(probe, head, probeLimitMs))
    return result._tag === "Failure" && present.isOpen() ? result.failure.message : undefined
  })

  /**
   * Call it after a read has failed. It runs `probe` to learn whether the readers are broken, or
   * only that statement. A failing probe is repeated until it succeeds, because a server that
   * reports itself as not ready may get no further reads that would show its recovery.
   */
  suspectReaders(): void {
    if (this.#isProbing) return
    this.#isProbing = true
    this.#fork(Effect.gen({ self: this }, function*() {
      do {
        yield* Effect.sleep(probePauseMs)
        this.#readProblem = yield* this.#probe()
      } while (this.#readProblem !== undefined)
      this.#isProbing = false
    }))
  }

  report(writerProblem: string | undefined): Pick<MachineStatus, "unavailable" | "writeProblem"> {
    const { bytes, current: { isOpen }, present, problem = writerProblem ?? this.#readProblem } = this.#replica
    if (problem !== undefined) {
      return { writeProblem: problem, ...(lacksRoom(problem) ? {} : { unavailable: "Failing" }) }
    }
    return isOpen && !present.isOpen() && bytes > briefBuildBytes ? { unavailable: "Loading" } : {}
  }
}
