/**
 * A simulated program, with clocks, a network connection and a client of its own.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Scheduler from "effect/Scheduler"
import type * as Scope from "effect/Scope"
import { KeyValueClient, type Service } from "../../layers/kv/KeyValueClient.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type { Process } from "../cluster/Process.ts"
import type { Draws } from "../Draws.ts"
import type { Link } from "./Link.ts"
import type { Troubles } from "./Troubles.ts"

interface Parts {
  /**
   * The number of the program's simulated host. The program's replacement gets the same number.
   */
  readonly place: number
  readonly name: string
  readonly process: Process
  readonly link: Link
  readonly client: RaftClient["Service"]
  readonly store: Service
  readonly draws: Draws
  readonly troubles: Troubles
}

/** Runs an effect with the clocks and the scheduler of a process. */
export const inProcess = (process: Process) => <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  effect.pipe(
    Effect.provideService(Clock.Clock, process.clock),
    Effect.provideService(Scheduler.Scheduler, process)
  )

/** The services that the work of a program may need. */
export type Needs = KeyValueClient | Scope.Scope

export class Program {
  readonly place: number
  readonly name: string
  readonly process: Process
  readonly link: Link
  readonly client: RaftClient["Service"]
  readonly store: Service
  readonly draws: Draws
  readonly troubles: Troubles
  /** True once the program was killed. Its fibers never go on. */
  isDead = false
  main: Fiber.Fiber<void, unknown> | undefined
  /**
   * Describes the call that the program is waiting for. The report shows this text if the call
   * never ends.
   */
  waitsFor = "nothing"

  constructor({ client, draws, link, name, place, process, store, troubles }: Parts) {
    this.place = place
    this.name = name
    this.process = process
    this.link = link
    this.client = client
    this.store = store
    this.draws = draws
    this.troubles = troubles
  }

  /** Runs `call`, and sets `waitsFor` to `what` meanwhile. */
  waitingFor<A, E, R>(what: string, call: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Effect.suspend(() => {
      this.waitsFor = what
      return Effect.ensuring(call, Effect.sync(() => void (this.waitsFor = "nothing")))
    })
  }

  /**
   * Pauses the program or cuts it off, until the returned function is called. A program that has
   * died meanwhile stays paused or cut off.
   */
  disturb(kind: "Pause" | "Cut"): () => void {
    const end = this.troubles.begin(kind === "Pause" ? "Paused" : "Unreachable")
    if (kind === "Pause") this.process.pause()
    else this.link.isCut = true
    return () => {
      if (kind === "Cut") this.link.isCut = this.isDead
      else if (!this.isDead) this.process.resume()
      end()
    }
  }

  /** Shuts the program down gracefully, as SIGTERM would. */
  stop(): void {
    this.main?.interruptUnsafe()
  }

  /**
   * Marks the program as dead and cuts its link, so that none of its retries reaches the cluster.
   */
  exit(): void {
    this.isDead = this.link.isCut = true
  }

  /** Runs an effect as part of this program. */
  readonly run = <A, E>(effect: Effect.Effect<A, E, Needs>): Effect.Effect<A, E> =>
    inProcess(this.process)(Effect.scoped(Effect.provideService(effect, KeyValueClient, this.store)))
}
