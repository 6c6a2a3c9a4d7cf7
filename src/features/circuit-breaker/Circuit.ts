/**
 * The states of a circuit breaker's circuit, and the transitions between them. A closed circuit
 * admits all calls, and an open one refuses them. A half-open circuit admits a *probe*: a trial
 * call whose outcome closes the circuit or opens it again.
 *
 * The state is written to the store only if it changes. So successful calls through a closed
 * circuit cost no writes, except one now and then that keeps the state from expiring.
 */
import type { TripPolicy } from "effect/persistence/CircuitBreaker"
import type { Present, Step } from "../expiring-state/TimedStates.ts"
import { probeMsMin } from "./Limits.ts"

interface Common {
  /**
   * Rises with each transition. A call remembers the generation that admitted it, so that a late
   * outcome from an earlier generation can be ignored (see `counts`).
   */
  readonly generation: number
  /** How many times the circuit has opened since this count was last reset (`resetMs`). */
  readonly openings: number
  /** How long the circuit was set to stay open the last time that it opened. */
  readonly openForMs: number
}

interface Closed extends Common {
  readonly is: "Closed"
  /** Failures in a row. */
  readonly streak: number
  /** The latest outcomes, oldest first: "1" for a failure and "0" for a success. */
  readonly outcomes: string
  /** The time at which `openings` is reset. */
  readonly resetMs: number
}

interface HalfOpen extends Common {
  readonly is: "HalfOpen"
  /**
   * Other calls are refused until this time, because a probe is running. The probing program keeps
   * extending the time while the probe runs.
   */
  readonly probeUntilMs: number
  /** The time at which the latest probe began. Earlier versions don't write it. */
  readonly probeSinceMs?: number
  /**
   * The generation of the first probe since the circuit became half-open. A success of that probe,
   * or of any later one, closes the circuit (see `counts`).
   */
  readonly firstProbe?: number
}

export type Circuit = Closed | { readonly is: "Open"; readonly untilMs: number } & Common | HalfOpen

export interface Times {
  readonly probeLeaseMs: number
  readonly idleMs: number
  /**
   * The caller's `openDuration`, if it is a fixed time. The caller treats the circuit as open for
   * at most this long, even if another program opened it for longer.
   */
  readonly openMsMax?: number
}

export type Admitted =
  | {
    readonly _tag: "Admitted"
    readonly generation: number
    readonly isProbe: boolean
    readonly openings: number
    readonly isTransition: boolean
  }
  | { readonly _tag: "Open"; readonly remainingMs: number }
  | { readonly _tag: "Probing" }

/**
 * A closed circuit is stored with this fraction of `idleMs` as extra lifetime. So while it is in
 * use, one write in each such period keeps it from expiring.
 */
const refreshShare = 1 / 8

const newCircuit: Omit<Closed, "generation"> = {
  is: "Closed",
  openings: 0,
  openForMs: 0,
  streak: 0,
  outcomes: "",
  resetMs: 0
}

const nextGeneration = ({ revision, state }: Present<Circuit>): number =>
  Math.max((state?.generation ?? 0) + 1, revision)

/**
 * Returns the step that leaves `circuit` as the stored state. The step writes only if the state has
 * changed, or if the stored one would expire in less than `idleMs`.
 */
const keepClosed = <A>(circuit: Closed, result: A, present: Present<Circuit>, { idleMs }: Times): Step<Circuit, A> =>
  circuit === present.state && present.expiresMs - present.nowMs >= idleMs
    ? { result }
    : { result, next: { state: circuit, expiresMs: present.nowMs + idleMs * (1 + refreshShare) } }

const admitClosed = (circuit: Closed, present: Present<Circuit>, times: Times): Step<Circuit, Admitted> => {
  const isReset = circuit.openings > 0 && present.nowMs >= circuit.resetMs
  const kept = isReset ? { ...circuit, openings: 0 } : circuit
  const { generation, openings } = kept
  return keepClosed(
    kept,
    { _tag: "Admitted", generation, isProbe: false, openings, isTransition: false },
    present,
    times
  )
}

const openMsOf = ({ openForMs }: Circuit, { openMsMax = Infinity }: Times): number => Math.min(openForMs, openMsMax)

/**
 * Returns the time at which another call may probe, even if the probe that began at `sinceMs` is
 * still running. So a service that never answers is probed as often as one that fails.
 */
const probeEndMs = (circuit: Circuit, sinceMs: number, times: Times): number =>
  sinceMs + Math.max(probeMsMin, openMsOf(circuit, times))

/** Returns the time for which an open circuit, or a probe, still refuses other calls. */
export const refusingMs = (circuit: Exclude<Circuit, Closed>, nowMs: number, times: Times): number => {
  const untilMs = circuit.is === "Open"
    ? circuit.untilMs - circuit.openForMs + openMsOf(circuit, times)
    : Math.min(circuit.probeUntilMs, probeEndMs(circuit, circuit.probeSinceMs ?? nowMs, times))
  return Math.max(0, untilMs - nowMs)
}

/** Admits a call, or says why not. */
export const admit = (times: Times) => (present: Present<Circuit>): Step<Circuit, Admitted> => {
  const { nowMs, state } = present
  if (state === undefined) {
    return admitClosed({ ...newCircuit, generation: nextGeneration(present) }, present, times)
  }
  if (state.is === "Closed") return admitClosed(state, present, times)
  const remainingMs = refusingMs(state, nowMs, times)
  if (remainingMs > 0) {
    return { result: state.is === "Open" ? { _tag: "Open", remainingMs } : { _tag: "Probing" } }
  }
  const generation = nextGeneration(present)
  const { openForMs, openings } = state
  const firstProbe = state.is === "Open" ? generation : state.firstProbe ?? state.generation
  const probeUntilMs = Math.min(nowMs + times.probeLeaseMs, probeEndMs(state, nowMs, times))
  return {
    result: { _tag: "Admitted", generation, isProbe: true, openings, isTransition: state.is === "Open" },
    next: {
      state: { is: "HalfOpen", generation, openings, openForMs, probeUntilMs, probeSinceMs: nowMs, firstProbe },
      expiresMs: probeUntilMs + times.idleMs
    }
  }
}

export interface Recorded {
  readonly generation: number
  readonly outcome: "Success" | "Failure" | "Ignored"
  readonly tripPolicy: TripPolicy
  readonly openForMs: number
}

/** The transition that an outcome causes, if any. */
export type Moved =
  | { readonly from: "Closed" | "HalfOpen"; readonly to: "Open"; readonly openings: number }
  | { readonly from: "HalfOpen"; readonly to: "Closed" }
  | undefined

const open = (
  from: "Closed" | "HalfOpen",
  circuit: Circuit,
  openForMs: number,
  present: Present<Circuit>,
  { idleMs }: Times
): Step<Circuit, Moved> => {
  const untilMs = present.nowMs + openForMs
  const openings = circuit.openings + 1
  return {
    result: { from, to: "Open", openings },
    next: {
      state: { is: "Open", generation: nextGeneration(present), openings, openForMs, untilMs },
      expiresMs: untilMs + idleMs
    }
  }
}

const endProbe = (
  circuit: HalfOpen,
  { openForMs, outcome }: Recorded,
  present: Present<Circuit>,
  times: Times
): Step<Circuit, Moved> => {
  if (outcome === "Failure") return open("HalfOpen", circuit, openForMs, present, times)
  const { nowMs } = present
  // Begin a new generation, so that a call of `renew` that is still in flight for this probe has no
  // effect.
  const generation = nextGeneration(present)
  const { openForMs: lastMs, openings } = circuit
  return outcome === "Ignored"
    ? {
      result: undefined,
      next: { state: { ...circuit, generation, probeUntilMs: 0 }, expiresMs: nowMs + times.idleMs }
    }
    : {
      result: { from: "HalfOpen", to: "Closed" },
      next: {
        state: { ...newCircuit, generation, openings, openForMs: lastMs, resetMs: nowMs + lastMs },
        expiresMs: nowMs + times.idleMs * (1 + refreshShare)
      }
    }
}

const outcomesAfter = (outcomes: string, isFailure: boolean, policy: TripPolicy): string =>
  policy._tag === "Rate" ? `${outcomes}${isFailure ? 1 : 0}`.slice(-policy.size) : outcomes

const trips = ({ outcomes, streak }: Closed, policy: TripPolicy): boolean => {
  if (policy._tag === "Consecutive") return streak >= policy.failures
  const failures = outcomes.replaceAll("0", "").length
  return outcomes.length >= policy.minimumCalls && failures > 0 && failures / outcomes.length >= policy.threshold
}

/**
 * Returns true if an outcome should affect the circuit, which normally requires that its call was
 * admitted in the current generation. A probe's success also counts after another probe has begun.
 * Otherwise, the circuit of a service that is slower than its `openDuration` would never close.
 */
const counts = ({ generation, outcome }: Recorded, circuit: Circuit): boolean =>
  generation === circuit.generation
  || (circuit.is === "HalfOpen" && outcome === "Success" && generation >= (circuit.firstProbe ?? Infinity))

/** Records the outcome of a call. */
export const record = (given: Recorded, times: Times) => (present: Present<Circuit>): Step<Circuit, Moved> => {
  const { state } = present
  if (state === undefined || state.is === "Open" || !counts(given, state)) return { result: undefined }
  if (state.is === "HalfOpen") return endProbe(state, given, present, times)
  if (given.outcome === "Ignored") return keepClosed(state, undefined, present, times)
  const isFailure = given.outcome === "Failure"
  const streak = isFailure ? state.streak + 1 : 0
  const outcomes = outcomesAfter(state.outcomes, isFailure, given.tripPolicy)
  const isSame = streak === state.streak && outcomes === state.outcomes
  const circuit = isSame ? state : { ...state, streak, outcomes }
  return trips(circuit, given.tripPolicy)
    ? open("Closed", circuit, given.openForMs, present, times)
    : keepClosed(circuit, undefined, present, times)
}

/**
 * Extends the time for which a running probe keeps other calls out. Returns false if the circuit
 * has moved on since it admitted that probe.
 */
export const renew =
  (generation: number, times: Times) => ({ nowMs, state }: Present<Circuit>): Step<Circuit, boolean> => {
    if (state?.is !== "HalfOpen" || state.generation !== generation) return { result: false }
    const probeUntilMs = Math.min(nowMs + times.probeLeaseMs, probeEndMs(state, state.probeSinceMs ?? nowMs, times))
    if (probeUntilMs <= nowMs) return { result: false }
    return { result: true, next: { state: { ...state, probeUntilMs }, expiresMs: probeUntilMs + times.idleMs } }
  }
