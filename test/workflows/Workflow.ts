/** Workflows and the outages of their workers, as data. All times are in milliseconds. */
import assert from "node:assert"

export interface Step {
  readonly kind: "step"
  readonly name: string
  readonly ms: number
  /** The number of tries that fail before the first success. */
  readonly failures: number
  /** The number of steps that its work runs first. */
  readonly nested: number
  readonly options?: { readonly attempts: number; readonly backoff: number } | undefined
}

export interface Wait {
  readonly kind: "wait"
  readonly name: string
  readonly timeout: number | undefined
  /** The times of its messages, from the start of the job. */
  readonly sends: ReadonlyArray<number>
  /** Each message has a key, and is sent twice. */
  readonly hasKeys: boolean
  /** Identifies a wait in a loop. A count would not, because a lost race may skip a wait. */
  readonly round?: string
}

export type Call =
  | Step
  | Wait
  | { readonly kind: "sleep"; readonly name: string; readonly ms: number }
  | { readonly kind: "children"; readonly name: string; readonly sleeps: ReadonlyArray<number> }

/**
 * - `catch` has a body and a handler.
 * - `race` has its contestants, and then runs a step that is named after the winner.
 * - `loop` runs its part `rounds` times. Only messages keep their names in it.
 * - `retry` calls its step again under the same name if it fails.
 */
export interface Group {
  readonly kind: "sequence" | "all" | "race" | "catch" | "loop" | "retry"
  readonly name: string
  readonly parts: ReadonlyArray<Workflow>
}

/**
 * Code that is no call, before or after a part. It never stands alone, because a race between two
 * such pieces has no defined winner.
 */
export interface Padding {
  readonly kind: "before" | "after"
  /** A line for the log, a number of microtasks, or a short pause, which only comes before. */
  readonly code: "log" | "pause" | number
  readonly parts: ReadonlyArray<Workflow>
}

export type Workflow = Call | Group | Padding

/** Stops the worker `afterMs` after an event first happens. The next starts `downMs` later. */
export interface Outage {
  readonly how: "kill" | "close"
  readonly point: string
  readonly afterMs: number
  readonly downMs: number
}

export interface Scenario {
  readonly api: "promise" | "effect"
  readonly seed: number
  readonly workflow: Workflow
  readonly outages: ReadonlyArray<Outage>
}

export const minute = 60_000
export const hour = 60 * minute
export const pauseMs = 20
export const rounds = 2

export const quickStep = (name: string): Step => ({ kind: "step", name, ms: 0, failures: 0, nested: 0 })

export const stepsIn = ({ ms, name, nested }: Step): ReadonlyArray<Step> =>
  Array.from({ length: nested }, (_, index) => ({ ...quickStep(`${name}/${index}`), ms }))

export const inRound = (call: Call, round: string): Call =>
  call.kind === "wait" ? { ...call, round } : { ...call, name: call.name + round }

export const partOf = ({ parts }: Group | Padding, index: number): Workflow =>
  parts.at(index) ?? assert.fail("no such part")

export const nodesOf = (node: Workflow): ReadonlyArray<Workflow> =>
  "parts" in node ? [node, ...node.parts.flatMap(nodesOf)] : [node]

/** Returns a function that identifies the calls of one run by name, round and count. */
export const numbering = (): (call: Call) => string => {
  const counts = new Map<string, number>()
  return (call) => {
    const name = call.kind === "wait" ? call.name + call.round : call.name
    const count = (counts.get(name) ?? 0) + 1
    counts.set(name, count)
    return `${name}#${count}`
  }
}

/** The error of a failed try. */
export interface CardError extends Error {
  readonly code: number
}

/** Describes an error by the parts that a replay must keep. */
export const errorText = (error: unknown): string => {
  const { code, message, name } = error as CardError
  return `${name} ${code}: ${message}`
}
