/**
 * Injects the planned faults of a simulated run into its servers and its client programs.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type { Draws } from "../Draws.ts"
import { type Aimed, type AtWrite, type Fault, inWords, isAimed, type Operation, type Planned } from "./plan.ts"
import type { Program } from "./Program.ts"
import type { Servers } from "./Servers.ts"
import type { Director, Stage } from "./Stage.ts"

/** The longest time that a fault waits for its trigger: a `Stage.cue`, or a program's write. */
const cueMsMax = 5000

interface Parts {
  readonly stage: Stage
  readonly draws: Draws
  readonly director?: Director | undefined
  /** Begins a fault that consists of an operator's action on the cluster. */
  readonly operate: (fault: Operation) => Effect.Effect<Ending>
  /** Starts a new program on simulated host `place`, to replace one that was killed or stopped. */
  readonly succeed: (place: number) => Effect.Effect<void>
}

/** The result of beginning a fault. Running `end` ends the fault. */
export interface Ending {
  readonly end: Effect.Effect<unknown>
}

export const atOnce: Ending = { end: Effect.void }

export class Injector {
  readonly #stage: Stage
  readonly #servers: Servers
  readonly #draws: Draws
  readonly #director: Director | undefined
  readonly #operate: Parts["operate"]
  readonly #succeed: Parts["succeed"]

  constructor({ director, draws, operate, stage, succeed }: Parts) {
    this.#stage = stage
    this.#servers = stage.servers
    this.#draws = draws
    this.#director = director
    this.#operate = operate
    this.#succeed = succeed
  }

  readonly inject = (planned: Planned): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      yield* this.#director?.until(planned.fromMs) ?? Effect.sleep(planned.fromMs)
      if (isAimed(planned.fault)) {
        return yield* this.#director?.inject(planned, planned.fault, this.#succeed) ?? Effect.void
      }
      this.#stage.note(`fault ${planned.number} begins: ${inWords(planned.fault)}`)
      const { end } = yield* this.#begin(planned.fault)
      yield* Effect.sleep(planned.toMs - planned.fromMs)
      this.#stage.note(`fault ${planned.number} ends`)
      yield* end
    })

  /**
   * Wraps `begin` so that the run's `Director`, if any, can note the fault's beginning and end for
   * the report.
   */
  #told(begin: Effect.Effect<Ending>, fault: Fault, program?: Program): Effect.Effect<Ending> {
    const director = this.#director
    return director === undefined ? begin : Effect.suspend(() => {
      const ended = Effect.sync(director.struck(fault, program))
      return Effect.map(begin, ({ end }) => ({ end: Effect.andThen(ended, end) }))
    })
  }

  /** Begins a fault, and returns how it ends. */
  #begin(fault: Exclude<Fault, Aimed>): Effect.Effect<Ending> {
    switch (fault._tag) {
      case "CrashLeader":
      case "IsolateLeader":
      case "PauseLeader":
      case "Outage":
      case "Transfer":
        return this.#told(this.#disturbServers(fault._tag), fault)
      case "LongOutage":
        return this.#cutPower(fault.cue)
      case "Kill":
      case "KillBeforeWrite":
      case "KillAfterWrite":
      case "CutAfterWrite":
      case "Stop":
      case "Pause":
      case "Cut":
      case "Late":
      case "WallClock": {
        const program = this.#stage.at(fault.place)
        if (program === undefined) return Effect.succeed(atOnce)
        const begin = this.#disturb(program, fault)
        return "nth" in fault ? begin : this.#told(begin, fault, program)
      }
      default:
        return this.#operate(fault)
    }
  }

  #disturbServers(kind: "CrashLeader" | "IsolateLeader" | "PauseLeader" | "Outage" | "Transfer") {
    return Effect.gen({ self: this }, function*() {
      const servers = this.#servers
      const end = this.#stage.troubles.begin("Unreachable")
      const leader = yield* servers.leader
      const ended = Effect.sync(end)
      if (leader === undefined) return { end: ended }
      const process = servers.processes.get(leader)
      switch (kind) {
        case "CrashLeader":
          yield* servers.crash(leader)
          return { end: Effect.andThen(servers.start, ended) }
        case "Outage":
          yield* servers.stop
          return { end: Effect.andThen(servers.start, ended) }
        case "IsolateLeader":
          servers.network?.isolate(leader)
          return { end: Effect.andThen(Effect.sync(() => servers.network?.heal()), ended) }
        case "PauseLeader":
          process?.pause()
          return { end: Effect.andThen(Effect.sync(() => process?.resume()), ended) }
        case "Transfer":
          yield* Effect.ignore(servers.node(leader).transferLeadership())
          return { end: ended }
        default:
          return kind satisfies never
      }
    })
  }

  /**
   * Simulates a power cut: stops all servers a few milliseconds after the feature under test calls
   * `Stage.cue` with this `cue`, or after `cueMsMax` without that call. No other fault restarts a
   * server until the power is back.
   */
  readonly #cutPower = Effect.fnUntraced({ self: this }, function*(this: Injector, cue: string) {
    const stage = this.#stage
    const servers = this.#servers
    const cued = Effect.callback<void>((resume) => {
      stage.onCue = (given) => given === cue ? stage.simulator.scheduleTask(() => resume(Effect.void)) : undefined
    })
    yield* Effect.timeoutOption(cued, cueMsMax)
    stage.onCue = () => {}
    yield* Effect.sleep(this.#draws.between(1, 12))
    stage.note("all servers lose their power")
    const end = stage.troubles.begin("Unreachable")
    servers.hasPower = false
    yield* servers.stop
    const start = Effect.suspend(() => {
      servers.hasPower = true
      return servers.start
    })
    return { end: Effect.andThen(start, Effect.sync(end)) }
  })

  /**
   * Kills or cuts off a program at its `nth` write from now on. Does nothing if the program makes
   * fewer writes within `cueMsMax`.
   */
  #atWrite(program: Program, { _tag, nth, place }: AtWrite): Effect.Effect<Ending> {
    const { onWrite } = program.link
    const plain = { _tag: _tag === "CutAfterWrite" ? "Cut" : "Kill", place } as const
    const disturb = this.#told(this.#disturb(program, plain), { _tag, nth, place }, program)
    let left = nth
    let ending = atOnce
    const hit = Latch.makeUnsafe()
    const listener = (moment: "Before" | "After"): void => {
      if (!_tag.includes(moment) || program.isDead || this.#director?.isOutlasting === true || --left !== 0) return
      ending = Effect.runSync(disturb)
      this.#stage.simulator.scheduleTask(() => hit.openUnsafe())
    }
    onWrite.add(listener)
    return Effect.map(Effect.timeoutOption(hit.await, cueMsMax), () => {
      onWrite.delete(listener)
      return ending
    })
  }

  #disturb(
    program: Program,
    fault: Extract<Fault, { readonly place: number }>
  ): Effect.Effect<Ending> {
    const { link, place, process, troubles } = program
    switch (fault._tag) {
      case "Kill":
        return Effect.sync(() => {
          this.#stage.kill(program)
          return { end: this.#succeed(place) }
        })
      case "KillBeforeWrite":
      case "KillAfterWrite":
      case "CutAfterWrite":
        return this.#atWrite(program, fault)
      case "Stop":
        return Effect.sync(() => {
          program.stop()
          return { end: this.#succeed(place) }
        })
      case "Pause":
      case "Cut": {
        const kind = fault._tag
        return Effect.sync(() => ({ end: Effect.sync(program.disturb(kind)) }))
      }
      case "Late":
        return Effect.sync(() => {
          const end = troubles.begin("Unreachable")
          link.lateRatio = fault.ratio
          link.lateMsMax = fault.delayMsMax
          return {
            end: Effect.sync(() => {
              link.lateRatio = 0
              // Keep the program marked as "Unreachable" in `troubles` until the last delayed
              // answers have arrived.
              this.#stage.simulator.after(2 * fault.delayMsMax, end)
            })
          }
        })
      case "WallClock":
        return Effect.as(Effect.sync(() => process.setWallClock(fault.byMs)), atOnce)
      default:
        return fault satisfies never
    }
  }
}
