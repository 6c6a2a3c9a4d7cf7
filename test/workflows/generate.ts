/** Draws workflows, and the suspensions and outages that disturb them. */
import type { Draws } from "../../src/testing/Draws.ts"
import { type Group, hour, minute, type Outage, rounds, type Step, type Wait, type Workflow } from "./Workflow.ts"

export const allFeatures = [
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

export type Feature = typeof allFeatures[number]

interface Source {
  readonly draws: Draws
  readonly has: (feature: Feature) => boolean
  readonly name: (kind: string) => string
}

/** Short times compete with steps, and long ones with outages. Equal times provoke ties. */
const times = [0, 50, 2000, 10 * minute, 30 * minute, hour, 2 * hour]

const step = ({ draws, has, name }: Source, failureRate: number): Step => ({
  kind: "step",
  name: name("step"),
  ms: draws.pick([0, 0, 5, 300, 2000]),
  failures: has("failures") && draws.happens(failureRate) ? draws.pick([1, 1, 2, 99]) : 0,
  nested: draws.pick([0, 0, 0, 0, 1, 2]),
  options: has("attempts") && draws.happens(0.3)
    ? { attempts: draws.between(1, 3), backoff: draws.pick([50, 20 * minute]) }
    : undefined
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
    isInLoop ? "sequence" : "loop"
  ])
  const name = source.name(kind)
  if (kind === "loop") return { kind, name, parts: [part(source, Math.ceil(size / rounds), true, failureRate)] }
  const first = draws.between(1, size - 1)
  const rest = size - first
  const sizes = kind !== "catch" && rest > 1 && draws.happens(0.3) ? [first, rest - 1, 1] : [first, rest]
  const rateOf = (index: number): number => kind === "catch" && index === 0 ? 0.7 : failureRate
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
  const source: Source = { draws, has: (feature) => features.includes(feature), name: (kind) => `${kind}${++count}` }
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

/** A few milliseconds after an event, its write is under way. After a minute, the job has left. */
export const outageAt = (draws: Draws, point: string): Outage => ({
  how: draws.pick(["kill", "kill", "close"]),
  point,
  afterMs: draws.pick([0, 0, draws.between(1, 10), minute]),
  downMs: draws.pick([0, 3 * hour])
})
