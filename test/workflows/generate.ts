/** Draws workflows, and the suspensions and outages that disturb them. */
import type { Draws } from "../../src/testing/Draws.ts"
import {
  type Change,
  type Group,
  hour,
  minute,
  nodesOf,
  type Outage,
  rounds,
  type Shape,
  type Step,
  type Subject,
  type Wait,
  type Workflow
} from "./Workflow.ts"

const sharedFeatures = [
  "failures",
  "all",
  "race",
  "repeats",
  "keys",
  "attempts",
  "log",
  "pause",
  "children"
] as const

export const allFeatures = [...sharedFeatures, "finally", "classes", "limiters", "changes"] as const

export type Feature = typeof allFeatures[number]

export const featuresOf = (entry: Subject["entry"]): ReadonlyArray<Feature> =>
  entry === "work" ? sharedFeatures : allFeatures

interface Source {
  readonly draws: Draws
  readonly has: (feature: Feature) => boolean
  readonly name: (kind: string) => string
  /** The workflow has only steps, so that its limiter can be around them with promises. */
  readonly isBatch: boolean
}

/** Short times compete with steps, and long ones with outages. Equal times provoke ties. */
const times = [0, 50, 2000, 10 * minute, 30 * minute, hour, 2 * hour]

const step = ({ draws, has, isBatch, name }: Source, failureRate: number): Step => ({
  kind: "step",
  name: name("step"),
  ms: draws.pick([0, 0, 5, 300, 2000]),
  failures: has("failures") && draws.happens(failureRate) ? draws.pick([1, 1, 2, 99]) : 0,
  nested: draws.pick([0, 0, 0, 0, 1, 2]),
  options: has("attempts") && draws.happens(0.3)
    ? { attempts: draws.between(1, 3), backoff: isBatch ? 50 : draws.pick([50, 20 * minute]) }
    : undefined,
  throws: has("classes") ? draws.pick(["Listed", "Listed", "Unlisted", "RangeError"] as const) : undefined,
  isLimited: isBatch || (has("limiters") && draws.happens(0.2))
})

const wait = ({ draws, has, name }: Source, isInLoop: boolean): Wait => {
  const hasKeys = has("keys") && draws.happens(0.5)
  // A repeated message without a key may be dropped, so its wait needs a timeout.
  const hasTimeout = (isInLoop && !hasKeys) || draws.happens(0.5)
  const length = (isInLoop ? rounds : 1) + draws.between(hasTimeout ? -1 : 0, 1)
  const sends = Array.from({ length }, (_, index) => draws.pick(times) + 200 * index).toSorted((a, b) => a - b)
  return { kind: "wait", name: name("message"), timeout: hasTimeout ? draws.pick(times) : undefined, sends, hasKeys }
}

const call = (source: Source, isInLoop: boolean, failureRate: number): Workflow => {
  const { draws, has, name } = source
  if (source.isBatch) return step(source, failureRate)
  const kind = draws.pick(["step", "step", "step", "retry", "sleep", "sleep", "wait", "wait", "children"])
  if (kind === "sleep") return { kind, name: name(kind), ms: draws.pick(times) }
  if (kind === "wait" && (!isInLoop || has("repeats"))) return wait(source, isInLoop)
  if (kind === "retry" && has("failures")) return { kind, name: name(kind), parts: [{ ...step(source, 1), nested: 0 }] }
  if (kind === "children" && has(kind)) {
    return { kind, name: name(kind), sleeps: Array.from({ length: draws.between(1, 2) }, () => draws.pick(times)) }
  }
  return step(source, failureRate)
}

const group = (source: Source, size: number, isInLoop: boolean, failureRate: number): Workflow => {
  const { draws, has } = source
  const kind = draws.pick<Group["kind"]>([
    "sequence",
    has("all") ? "all" : "sequence",
    has("race") ? "race" : "sequence",
    has("race") ? "race" : "sequence",
    has("failures") ? "catch" : "sequence",
    isInLoop ? "sequence" : "loop",
    ...has("finally") ? ["finally"] as const : [],
    ...has("classes") ? ["catchListed"] as const : []
  ])
  const name = source.name(kind)
  if (kind === "loop") return { kind, name, parts: [part(source, Math.ceil(size / rounds), true, failureRate)] }
  const first = draws.between(1, size - 1)
  const rest = size - first
  const isTry = ["catch", "catchListed", "finally"].includes(kind)
  const sizes = !isTry && rest > 1 && draws.happens(0.3) ? [first, rest - 1, 1] : [first, rest]
  const rateOf = (index: number): number => isTry && index === 0 ? 0.7 : failureRate
  return { kind, name, parts: sizes.map((own, index) => part(source, own, isInLoop, rateOf(index))) }
}

const part = (source: Source, size: number, isInLoop: boolean, failureRate: number): Workflow => {
  const { draws, has } = source
  const inner = size === 1 ? call(source, isInLoop, failureRate) : group(source, size, isInLoop, failureRate)
  if (draws.happens(0.7)) return inner
  if (has("pause") && draws.happens(0.25)) return { kind: "before", code: "pause", parts: [inner] }
  const code = has("log") && draws.happens(0.5) ? "log" : draws.pick([1, 3, 20, 200])
  return { kind: draws.pick(["before", "after"]), code, parts: [inner] }
}

export const generate = (draws: Draws, features: ReadonlyArray<Feature>): Workflow => {
  let count = 0
  const has = (feature: Feature): boolean => features.includes(feature)
  const isBatch = has("limiters") && draws.happens(0.2)
  const source: Source = { draws, has, name: (kind) => `${kind}${++count}`, isBatch }
  return part(source, draws.between(2, 8), false, 0.15)
}

/** Adds a long sleep after each of `points`, for which the job leaves its worker. */
export const suspended = (workflow: Workflow, points: ReadonlyArray<Workflow>): Workflow => {
  const visit = (node: Workflow): Workflow => {
    const copy = "parts" in node && node.kind !== "retry" ? { ...node, parts: node.parts.map(visit) } : node
    if (!points.includes(node) || !("name" in node)) return copy
    const name = `after-${node.name}`
    return { kind: "sequence", name, parts: [copy, { kind: "sleep", name, ms: 7 * minute }] }
  }
  return visit(workflow)
}

/** Any two of these differ by calls that are added, removed, replaced or reordered. */
const shapes: ReadonlyArray<Shape> = [["part"], ["step", "part"], ["part", "step"], ["sleep", "part"], ["step"]]

/** Gives one part of a workflow an old and a new version. */
export const changed = (draws: Draws, workflow: Workflow, isPatched: boolean): Workflow => {
  const nodes = nodesOf(workflow)
  // Only a step that has failed may repeat its name.
  const repeated = new Set(nodes.flatMap((node) => node.kind === "retry" ? node.parts : []))
  const target = draws.pick(nodes.filter((node) => !repeated.has(node)))
  const old = draws.pick(shapes)
  const next = draws.pick(shapes.filter((shape) => shape !== old))
  const change: Change = { kind: "change", name: "change", old, new: next, isPatched, parts: [target] }
  const visit = (node: Workflow): Workflow =>
    node === target ? change : "parts" in node ? { ...node, parts: node.parts.map(visit) } : node
  return visit(workflow)
}

/** Deploys between two runs: timers end near whole minutes, so the job has left its worker. */
export const deploymentAt = (draws: Draws, point: string): Outage => ({
  how: "close",
  point,
  afterMs: 1.75 * minute,
  downMs: draws.pick([0, 3 * hour]),
  deploys: "new"
})

/** A few milliseconds after an event, its write is under way. After a minute, the job has left. */
export const outageAt = (draws: Draws, point: string): Outage => ({
  how: draws.pick(["kill", "kill", "close"]),
  point,
  afterMs: draws.pick([0, 0, draws.between(1, 10), minute]),
  downMs: draws.pick([0, 3 * hour])
})
