/**
 * Runs the plan that a seed has decided (`plan.ts`) in simulated time: a cluster, the client
 * programs that use it, and the faults. Once the faults have ended, every pending call of a program
 * must finish.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { Draws } from "../Draws.ts"
import { Violation } from "../rules/Figure3.ts"
import { Deadlock, Livelock, type Options as SimulatorOptions, type Simulator } from "../simulation/Simulator.ts"
import { atOnce, type Ending, Injector } from "./Injector.ts"
import { describe, type Operation, type Plan } from "./plan.ts"
import type { Program } from "./Program.ts"
import type { Options as ServerOptions, Servers } from "./Servers.ts"
import { type Director, type Feature, Stage } from "./Stage.ts"

export interface Report {
  readonly plan: Plan
  readonly violation: { readonly property: string; readonly detail: string } | undefined
  readonly simulatedMs: number
  readonly trace: ReadonlyArray<string>
  /** For a user's service: the few events that best explain the failure, as lines of text. */
  readonly story?: ReadonlyArray<string>
}

/** The parts that differ between a test of Titan's own features and one of a user's service. */
export interface Parts<T extends Simulator, S extends Servers> {
  readonly isTraced: boolean
  readonly simulator: (options: SimulatorOptions) => T
  readonly servers: (options: Omit<ServerOptions, "stateMachine">) => S
  /**
   * Returns the function that injects the faults that an operator causes, such as a restore. The
   * function makes its requests through the program `operator`, which no fault disturbs.
   */
  readonly operations?: (
    stage: Stage,
    servers: S,
    operator: Program,
    draws: Draws
  ) => (fault: Operation) => Effect.Effect<Ending>
  /** Runs after a violation, to add details to the trace that help to explain it. */
  readonly explain?: (stage: Stage, operator: Program) => Effect.Effect<void>
}

/**
 * Returns a clock whose wall time is `epochMs` ahead of that of `clock`. Every sleep on it lasts at
 * least a millisecond, as with Node's timers.
 */
const startingAt = (clock: Clock.Clock, epochMs: number): Clock.Clock => {
  const millis = () => epochMs + clock.currentTimeMillisUnsafe()
  const nanos = () => BigInt(epochMs) * 1_000_000n + clock.currentTimeNanosUnsafe()
  return {
    ...clock,
    sleep: (duration) => clock.sleep(Duration.millis(Math.max(1, Duration.toMillis(duration)))),
    currentTimeMillisUnsafe: millis,
    currentTimeMillis: Effect.sync(millis),
    currentTimeNanosUnsafe: nanos,
    currentTimeNanos: Effect.sync(nanos)
  }
}

/** The time in which every program must end once the faults are over, in milliseconds. */
const patienceMsMin = 120_000

/** Waits until every program that was not killed has finished its work. */
const ended = (stage: Stage, director: Director | undefined): Effect.Effect<void> => {
  const patienceMs = patienceMsMin + (director?.ttlMsLongest ?? 0)
  const living = () =>
    stage.programs.filter(({ isDead, main }) => !isDead && main?.pollUnsafe() === undefined && main !== undefined)
  const all = Effect.repeat(Effect.as(Effect.sleep(100), living), { until: (living) => living().length === 0 })
  return Effect.timeoutOrElse(Effect.asVoid(all), {
    duration: patienceMs,
    orElse: () =>
      Effect.sync(() => {
        const waiting = living().map(({ name, waitsFor }) => `${name} waits for ${waitsFor}`)
        stage.fail("Liveness", `${patienceMs} ms after the last fault, ${waiting.join(", ")}`)
      })
  })
}

const scenario = Effect.fnUntraced(function*<S extends Servers>(
  { draws, servers, stage }: { readonly stage: Stage; readonly servers: S; readonly draws: Draws },
  plan: Plan,
  feature: Feature,
  { explain = () => Effect.void, operations }: Parts<Simulator, S>
) {
  const { director, end, operate, settleMs, work } = feature.start(stage, draws.fork(), plan)
  const start = Effect.fnUntraced(function*(place: number) {
    if (stage.isOver) return
    const program: Program = yield* stage.program(place, draws.fork())
    program.process.setClockRate(0.97 + draws.unit() * 0.06)
    yield* stage.start(program, work(program))
  })
  const operator = yield* stage.program(0, draws.fork())
  const ofFaults = draws.fork()
  const operation = operations?.(stage, servers, operator, ofFaults) ?? (() => Effect.succeed(atOnce))
  const injector = new Injector({ stage, director, draws: ofFaults, operate: operation, succeed: start })
  if (operate !== undefined) yield* stage.start(operator, operate(operator))
  const isMissing = stage.troubles.begin("Unreachable")
  const creating = Effect.andThen(
    Effect.sleep(plan.clusterFromMs),
    Effect.andThen(servers.create(), Effect.sync(isMissing))
  )
  yield* Effect.all([
    creating,
    Effect.forEach(Array.from({ length: plan.programs }, (_, i) => i + 1), start, { discard: true }),
    Effect.forEach(plan.faults, injector.inject, { concurrency: "unbounded", discard: true }),
    director?.until(plan.faultyMs) ?? Effect.sleep(plan.faultyMs)
  ], { concurrency: "unbounded", discard: true })
  stage.note("the faults have ended")
  stage.isOver = true
  yield* ended(stage, director)
  if (stage.violation !== undefined) return yield* explain(stage, operator)
  if (settleMs !== undefined) yield* Effect.sleep(settleMs)
  if (end !== undefined && stage.violation === undefined) {
    yield* stage.start(operator, end(operator))
    yield* ended(stage, director)
    if (stage.violation !== undefined) yield* explain(stage, operator)
  }
})

/**
 * A run that has not begun. The caller runs the effect `program` on `simulator`, until that effect
 * ends or `isBroken` returns true.
 */
export interface Prepared<T extends Simulator> {
  readonly simulator: T
  readonly stage: Stage
  readonly program: Effect.Effect<void>
  readonly isBroken: () => boolean
  /**
   * Makes the report from the exit of `program`. If the simulator threw, pass the error as a
   * defect.
   */
  readonly report: (exit: Exit.Exit<void> | undefined) => Report
}

const violationOf = (cause: Cause.Cause<never>): Violation => {
  const error = Cause.squash(cause)
  const isStuck = error instanceof Deadlock || error instanceof Livelock
  return isStuck ? new Violation("Liveness", error.message) : new Violation("no defects", Cause.pretty(cause))
}

/** Prepares the run of `plan`. The same plan gives the same report. */
export const prepare = <T extends Simulator, S extends Servers>(
  plan: Plan,
  feature: Feature,
  parts: Parts<T, S>
): Prepared<T> => {
  const { electionTimeoutMs, epochMs, seed, size, yieldEveryOps } = plan
  const draws = new Draws(Math.imul(seed, 0x85ebca6b) ^ 0x165667b1)
  const simulator = parts.simulator({ seed: draws.below(2 ** 32), yieldEveryOps })
  const clock = startingAt(simulator.clock, epochMs)
  const trace: Array<string> = []
  const note = (text: string): void => {
    if (parts.isTraced) trace.push(`${simulator.nowMs.toFixed(0).padStart(8)}  ${text}`)
  }
  const time = { clock, scheduler: simulator, simulator }
  const servers = parts.servers({ ...time, size, seed: draws.below(2 ** 31), electionTimeoutMs })
  const stage = new Stage({ simulator, clock, servers, note, feature })
  servers.onDefect = (text, property = "no defects") => stage.fail(property, text)
  return {
    simulator,
    stage,
    program: Effect.provideService(scenario({ stage, servers, draws }, plan, feature, parts), Clock.Clock, clock),
    isBroken: () => stage.violation !== undefined && !stage.isOver,
    report: (exit) => {
      const found = stage.violation ??
        (exit === undefined || Exit.isSuccess(exit) ? undefined : violationOf(exit.cause))
      const violation = found && { property: found.property, detail: found.message }
      return { plan, violation, simulatedMs: simulator.nowMs, trace: [...trace] }
    }
  }
}

/** Formats a run for people. `replay` is the command or call that runs it again. */
export const format = ({ plan, story = [], trace, violation }: Report, replay: string, lines = 60): string => {
  const { clusterFromMs, faults, feature, programs, seed, size } = plan
  return [
    `seed ${seed} breaks: ${violation?.property ?? "nothing"}`,
    violation?.detail.replace(`${violation.property}: `, "") ?? "every property holds",
    "",
    ...story.length === 0 ? [] : ["what happened, in milliseconds:", ...story, ""],
    `${feature}: ${programs} programs, a cluster of ${size} that starts after ${clusterFromMs} ms; faults (${faults.length}):`,
    ...faults.map(describe),
    "",
    trace.length > lines
      ? `the last ${lines} of ${trace.length} events, in milliseconds:`
      : "all events, in milliseconds:",
    ...trace.slice(-lines),
    "",
    `again: ${replay}`
  ].join("\n")
}
