/**
 * Programs that use a lock of a simulated cluster, each with a clock of its own. No two of them may
 * work at the same time.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as Lock from "../../src/features/coordination/Lock.ts"
import { codecs } from "../../src/layers/kv/full-path/Messages.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import type * as RaftClient from "../../src/services/RaftClient.ts"
import { Process } from "../../src/testing/cluster/Process.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import type { RequestTarget } from "../../src/testing/simulation/Clients.ts"
import { type Moment, tagged, type Witness } from "./coordinationWitness.ts"

const property = "a lock has one holder at a time"

/** A time on the clock of the run and on those of all servers. */
interface Instant {
  readonly ms: number
  readonly servers: Moment
}

/** The work of one holder. */
interface Tenure {
  readonly token: number
  readonly lease: number
  /** The time at which the program began to wait. */
  readonly since: Instant
  readonly from: Instant
  /** `undefined` while the work goes on. */
  to?: Instant
}

/**
 * The rates of the clocks of programs. Together with those of servers, which are at most 5 percent
 * faster, they stay below the drift limit of 10 percent.
 */
const rates = [0.97, 1, 1.03]
const serverRateMax = 1.05

/** Sends the commands of a lock with numbers, so that they can be found in the log. */
const numbered = (asked: RequestTarget, witness: Witness): RaftClient.RaftClient["Service"] => ({
  ...asked as unknown as RaftClient.RaftClient["Service"],
  propose: (command) =>
    Effect.suspend(() => {
      const id = witness.next()
      witness.commands.set(id, codecs.command.decode(command))
      return asked.propose(tagged(id, command)) as ReturnType<RaftClient.RaftClient["Service"]["propose"]>
    })
})

export class Locks {
  readonly #witness: Witness
  readonly #tenures: Array<Tenure> = []

  constructor(witness: Witness) {
    this.#witness = witness
  }

  /** Returns a program that waits for the lock, works for a while and ends. */
  program(asked: RequestTarget, draws: Draws): Effect.Effect<void> {
    const workMs = draws.between(1, 8000)
    const endMs = draws.below(50)
    const ttl = draws.pick([300, 600, 1000])
    const rate = draws.pick(rates)
    const patienceMs = draws.between(100, 20_000)
    const witness = this.#witness
    const tenures = this.#tenures
    return Effect.gen(function*() {
      const clock = yield* Clock.Clock
      const process = new Process({ scheduler: yield* Scheduler.Scheduler, clock })
      process.setClockRate(rate)
      const instant = (): Instant => ({ ms: Number(clock.monotonicTimeNanosUnsafe()) / 1e6, servers: witness.now })
      const since = instant()
      const work = ({ key, token }: Lock.Held) => {
        const lease = Number(key.split("/").at(-1)?.split("-")[0])
        const tenure: Tenure = { token, lease, since, from: instant() }
        tenures.push(tenure)
        const ending = Effect.andThen(Effect.sleep(endMs), Effect.sync(() => tenure.to = instant()))
        return Effect.onExit(Effect.sleep(workMs), () => ending)
      }
      // The default label would put the real process id into the log of a seeded run.
      yield* Lock.withLock("work", work, { ttl, label: "" }).pipe(
        Effect.provideService(KeyValueClient.KeyValueClient, KeyValueClient.make(numbered(asked, witness))),
        Effect.timeoutOption(patienceMs),
        Effect.ignore,
        Effect.provideService(Clock.Clock, process.clock),
        Effect.provideService(Scheduler.Scheduler, process)
      )
    })
  }

  get count(): number {
    return this.#tenures.length
  }

  /** Returns whether the server that ended the lease has counted its time correctly. */
  #isFair({ lease, since, to }: Tenure): boolean {
    const expiry = this.#witness.expiries.get(lease)
    if (expiry === undefined) return true
    const first = since.servers.get(expiry.clock)
    const last = to?.servers.get(expiry.clock)
    if (first === undefined || last === undefined || to === undefined) return false
    return last - first <= (to.ms - since.ms) * serverRateMax + 1
  }

  /** Returns pairs of programs that worked at the same time. */
  problems(): ReadonlyArray<string> {
    const all = this.#tenures.toSorted((a, b) => a.from.ms - b.from.ms)
    return all.flatMap((tenure, i) => {
      const next = all[i + 1]
      if (next === undefined || (tenure.to?.ms ?? Infinity) <= next.from.ms || !this.#isFair(tenure)) return []
      const text = `token ${tenure.token} from ${tenure.from.ms} to ${tenure.to?.ms ?? "the end"} ms`
      return [`${property}: ${text}, and token ${next.token} from ${next.from.ms} ms`]
    })
  }
}
