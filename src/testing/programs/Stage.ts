/**
 * The *stage* of a simulated run: a cluster, and the client programs that use it to exercise one
 * `Feature`. One of the programs plays the *operator*, and no fault disturbs it.
 */
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import type { Machines } from "../../layers/kv/machine/NamedLayers.ts"
import * as LocalNodes from "../../services/client/LocalNodes.ts"
import * as RaftClient from "../../services/RaftClient.ts"
import { Process } from "../cluster/Process.ts"
import type { Draws } from "../Draws.ts"
import { Violation } from "../rules/Figure3.ts"
import type { Simulator } from "../simulation/Simulator.ts"
import * as LeaderWork from "./LeaderWork.ts"
import { Link } from "./Link.ts"
import type { Aimed, Fault, Plan, Planned, Scale } from "./plan.ts"
import { inProcess, type Needs, Program } from "./Program.ts"
import type { Options as ServerOptions, Servers } from "./Servers.ts"
import { type Kind, Troubles } from "./Troubles.ts"

/**
 * Injects the *aimed* faults, which wait for an action of a program (`Aim.ts`). Some of them pause
 * or cut off the holder of a lease until the lease has expired. All other faults are postponed
 * meanwhile.
 */
export interface Director {
  readonly inject: (
    planned: Planned,
    fault: Aimed,
    succeed: (place: number) => Effect.Effect<void>
  ) => Effect.Effect<void>
  /**
   * True during a fault that has to last until a lease has expired. No other fault begins
   * meanwhile.
   */
  readonly isOutlasting: boolean
  /**
   * Sleeps until the time `plannedMs` of the fault plan. The plan's clock stands still while
   * `isOutlasting` is true.
   */
  readonly until: (plannedMs: number) => Effect.Effect<void>
  /**
   * Records that a fault other than an aimed one begins. Call the returned function when it ends.
   */
  readonly struck: (fault: Fault, program?: Program) => () => void
  /**
   * The longest time for which a dead program can keep others waiting: the longest `ttl` of a lease
   * in this run. A `ttl` above an hour doesn't count.
   */
  readonly ttlMsLongest: number
}

/**
 * The part of a run that is specific to its feature: the programs' work, and the checks of that
 * work.
 */
export interface Session {
  /** The work of one program. It ends soon after `stage.isOver`. */
  readonly work: (program: Program) => Effect.Effect<void, unknown, Needs>
  /** Runs from the beginning of the run in the operator's program, which no fault disturbs. */
  readonly operate?: (program: Program) => Effect.Effect<void, unknown, Needs>
  /** The pause after all programs have finished their `work`, before `end` runs. */
  readonly settleMs?: number
  readonly director?: Director
  /** Runs last, in the operator's program, once all other programs have finished their `work`. */
  readonly end?: (program: Program) => Effect.Effect<void, unknown, Needs>
}

type MakeClient = Effect.Effect<RaftClient.RaftClient["Service"], never, Scope.Scope>

/**
 * A feature under test, such as locks or queues, or a user's service. `start` gives the programs
 * their work.
 */
export interface Feature {
  readonly name: string
  /** Faults that the feature does not promise to tolerate. */
  readonly without?: ReadonlyArray<Fault["_tag"]>
  /** The state machines that the servers have in addition to the key-value store. */
  readonly machines?: Machines
  /** The limits and settings of the servers. */
  readonly node?: ServerOptions["node"]
  readonly scale?: Scale
  /** The option of `npm run simulate` that runs the feature. Default: `--programs`. */
  readonly flag?: string
  /** True if a program goes on in the background after its `work`. */
  readonly outlivesWork?: boolean
  /** The options of all clients but the operator's. */
  readonly clientOptions?: Omit<RaftClient.Options, "endpoints"> | undefined
  /**
   * Wraps `make`, the effect that creates a program's client. It is called once for each program,
   * and first for the operator.
   */
  readonly client?: (make: MakeClient, draws: Draws, name: string) => MakeClient
  readonly start: (stage: Stage, draws: Draws, plan: Plan) => Session
}

interface Parts {
  readonly simulator: Simulator
  readonly clock: Clock.Clock
  readonly servers: Servers
  readonly note: (text: string) => void
  readonly feature: Feature
}

export class Stage {
  readonly simulator: Simulator
  readonly clock: Clock.Clock
  readonly servers: Servers
  readonly note: (text: string) => void
  /** The periods in which faults disturbed the cluster itself, and so all programs. */
  readonly troubles: Troubles
  /** All programs that were ever started. */
  readonly programs: Array<Program> = []
  /** True once the faults have ended. The programs finish what they do, and end. */
  isOver = false
  violation: Violation | undefined
  /** Called by `cue`. A fault that waits for a named moment sets this listener. */
  onCue: (cue: string) => void = () => {}
  readonly #feature: Feature
  readonly #nodesOf: (program: Program) => LocalNodes.OnEachNode

  constructor({ clock, feature, note, servers, simulator }: Parts) {
    this.simulator = simulator
    this.clock = clock
    this.servers = servers
    this.note = note
    this.#feature = feature
    this.#nodesOf = LeaderWork.make(servers)
    this.troubles = new Troubles(() => simulator.nowMs)
  }

  /** The true time since the beginning of the run. Programs see only their own clocks. */
  get nowMs(): number {
    return this.simulator.nowMs
  }

  /** Reports a property that does not hold, which ends the run. */
  fail(property: string, detail: string): void {
    if (this.violation?.property !== property) this.note(`VIOLATION ${property}: ${detail}`)
    this.violation ??= new Violation(property, detail)
  }

  /**
   * Signals that the programs' work has reached the moment `name`. A fault can wait for such a
   * moment, in order to strike exactly then.
   */
  cue(name: string): void {
    this.onCue(name)
  }

  /**
   * Returns true if nothing has disturbed the cluster or these programs since `sinceMs`. The first
   * moment of a run, before the cluster exists, does not count as a disturbance.
   */
  isCalm(sinceMs: number, programs: ReadonlyArray<Program> = this.programs): boolean {
    return !programs.some((program) => this.isTroubled(program, Math.max(2, sinceMs)))
  }

  /**
   * Returns true if a disturbance of one of `kinds` hit the cluster or `program` between `sinceMs`
   * and `untilMs`.
   */
  isTroubled(program: Program, sinceMs: number, kinds?: ReadonlyArray<Kind>, untilMs?: number): boolean {
    return [this.troubles, program.troubles].some((troubles) => troubles.has(sinceMs, kinds, untilMs))
  }

  /** Returns the live program on the simulated host with the number `place`. */
  at(place: number): Program | undefined {
    return this.programs.find((program) => program.place === place && !program.isDead)
  }

  /** Makes a program that has no work yet. */
  readonly program = Effect.fnUntraced({ self: this }, function*(this: Stage, place: number, draws: Draws) {
    const { clock, servers, simulator } = this
    const name = `p${place}.${this.programs.filter((one) => one.place === place).length + 1}`
    const process = new Process({ scheduler: simulator, clock })
    const link = new Link({ servers, simulator, clock, process, draws: draws.fork() })
    const scope = yield* Scope.make()
    const make = RaftClient.make({ ...place > 0 && this.#feature.clientOptions, endpoints: servers.ids }, link.connect)
    const client = yield* inProcess(process)(Scope.provide(this.#feature.client?.(make, draws, name) ?? make, scope))
    const troubles = new Troubles(() => this.nowMs)
    const store = KeyValueClient.make(client)
    const program = new Program({ place, name, process, link, client, store, draws, troubles })
    LocalNodes.attach(client, this.#nodesOf(program))
    this.programs.push(program)
    return program
  })

  /** Starts the work of a program. Each error of the work is a violation. */
  start(program: Program, work: Effect.Effect<void, unknown, Needs>): Effect.Effect<void> {
    if (program.place > 0) this.note(`${program.name} starts`)
    const watched = Effect.onExit(program.run(work), (exit) =>
      Effect.sync(() => {
        if (this.#feature.outlivesWork !== true || program.isDead) this.note(`${program.name} ends`)
        if (Exit.isSuccess(exit) || Cause.hasInterruptsOnly(exit.cause)) return
        this.fail("a program gets only the errors that it expects", `${program.name}: ${Cause.pretty(exit.cause)}`)
      }))
    return Effect.map(Effect.forkDetach(watched), (fiber) => void (program.main = fiber))
  }

  /** Kills a program without any cleanup. Requests that it has sent can still arrive. */
  kill(program: Program): void {
    if (program.isDead) return
    this.note(`${program.name} dies${program.waitsFor === "nothing" ? "" : ` while it waits for ${program.waitsFor}`}`)
    program.isDead = true
    program.link.isCut = true
    program.process.pause()
    program.troubles.begin("Paused")()
  }
}
