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
  /** The class of its errors, if not `Error`. */
  readonly throws?: keyof typeof errorClasses | undefined
  /** It needs a slot of the worker's limiter. */
  readonly isLimited?: boolean | undefined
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
 * - `catch` and `finally` have a body and a handler. `catchListed` catches only the class `Listed`.
 * - `race` has its contestants, and then runs a step that is named after the winner.
 * - `loop` runs its part `rounds` times. Only messages keep their names in it.
 * - `retry` calls its step again under the same name if it fails.
 */
export interface Group {
  readonly kind: "sequence" | "all" | "race" | "catch" | "catchListed" | "finally" | "loop" | "retry"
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

export type Shape = ReadonlyArray<"part" | "step" | "sleep">

/** Code that a deployment changes. Each version arranges its one part, a step and a sleep. */
export interface Change {
  readonly kind: "change"
  readonly name: string
  readonly old: Shape
  readonly new: Shape
  /** The new code has both versions, and asks `job.patched`. */
  readonly isPatched: boolean
  readonly parts: ReadonlyArray<Workflow>
}

export type Code = "old" | "new"

export type Workflow = Call | Group | Padding | Change

/** Stops the worker `afterMs` after an event first happens. The next starts `downMs` later. */
export interface Outage {
  readonly how: "kill" | "close"
  readonly point: string
  readonly afterMs: number
  readonly downMs: number
  /** The code of the next workers, if it changes. */
  readonly deploys?: Code
}

export interface Subject {
  readonly entry: "work" | "workflow"
  readonly api: "promise" | "effect"
}

export interface Scenario extends Subject {
  readonly seed: number
  readonly workflow: Workflow
  readonly outages: ReadonlyArray<Outage>
  /** The handler throws an error of its own when it first reaches its end. */
  readonly failsOnce?: boolean
}

export const minute = 60_000
export const hour = 60 * minute
export const pauseMs = 20
export const rounds = 2
export const slots = 2

/** The options of the job, which the steps of a workflow inherit. Each crash uses an attempt. */
export const retriesOf = ({ entry, outages }: Scenario): NonNullable<Step["options"]> =>
  entry === "work"
    ? { attempts: 1000, backoff: 2400 * hour }
    : { attempts: 2 + outages.filter(({ how }) => how === "kill").length, backoff: 200 }

export const quickStep = (name: string): Step => ({ kind: "step", name, ms: 0, failures: 0, nested: 0 })

export const stepsIn = ({ ms, name, nested }: Step): ReadonlyArray<Step> =>
  Array.from({ length: nested }, (_, index) => ({ ...quickStep(`${name}/${index}`), ms }))

export const inRound = (call: Call, round: string): Call =>
  call.kind === "wait" ? { ...call, round } : { ...call, name: call.name + round }

export const partOf = ({ parts }: Group | Padding | Change, index: number): Workflow =>
  parts.at(index) ?? assert.fail("no such part")

export const nodesOf = (node: Workflow): ReadonlyArray<Workflow> =>
  "parts" in node ? [node, ...node.parts.flatMap(nodesOf)] : [node]

export const versionOf = (change: Change, code: Code): Workflow => {
  const { name } = change
  const pieces: Record<Shape[number], Workflow> = {
    part: partOf(change, 0),
    step: quickStep(`${name}-step`),
    sleep: { kind: "sleep", name: `${name}-sleep`, ms: 3 * minute }
  }
  return { kind: "sequence", name, parts: change[code].map((piece) => pieces[piece]) }
}

const mayLeaveWorker = (node: Workflow): boolean =>
  node.kind === "step" ? (node.options?.backoff ?? 0) > minute : node.kind === "change" || !("parts" in node)

/** No promise settles after its job has left, so a handler that waits limits inside its steps. */
export const limiterPlace = ({ api, workflow }: Scenario): "inside" | "around" =>
  api === "promise" && nodesOf(workflow).some(mayLeaveWorker) ? "inside" : "around"

/** Other code holds a slot at the start of the first run or of all others, so replays differ. */
export const isContended = ({ seed }: Scenario, run: number): boolean => seed % 2 === 0 ? run === 1 : run > 1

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

/** The only class in the worker's option `errors`. */
export class Listed extends Error {}

class Unlisted extends Error {}

export const errorClasses = { Listed, Unlisted, RangeError }

/** Describes an error by its stored parts, and by its class unless a worker lacks that. */
export const errorText = (error: unknown): string => {
  const { code, message, name } = error as CardError
  const known = [Listed, RangeError].find((one) => error instanceof one) ?? Error
  return `${known.name} ${name} ${code}: ${message}`
}

/** Describes the error that ends a handler by the part that its job shows. */
export const failureText = (error: unknown): string => `failed: ${(error as Error).message}`
