/** Tries the scenarios of a seed, and shrinks one that breaks a rule. */
import { Draws } from "../../src/testing/Draws.ts"
import { changed, deploymentAt, type Feature, generate, outageAt, suspended } from "./generate.ts"
import { onTitan } from "./onTitan.ts"
import { printScenario, printTrial } from "./print.ts"
import { judge, type Violation } from "./rules.ts"
import { pointOf, type Trial } from "./Trial.ts"
import { hour, minute, nodesOf, type Scenario, type Subject, type Workflow } from "./Workflow.ts"

export interface Finding extends Violation {
  readonly scenario: Scenario
  readonly trial: Trial
}

const findingOf = async (scenario: Scenario, trial: Trial): Promise<Finding | undefined> => {
  const violation = await judge(scenario, trial)
  return violation && { ...violation, scenario, trial }
}

/** Changes the code after each call of a trial, once with `patched` and once without. */
const deployments = (draws: Draws, calm: Scenario, { events }: Trial): ReadonlyArray<Scenario> => {
  const points = new Set(events.filter(({ isNested, type }) => type === "calls" && !isNested).map(pointOf))
  const deployed = (point: string, isPatched: boolean): Scenario => {
    const workflow = changed(draws, calm.workflow, isPatched)
    const named = nodesOf(workflow).filter((node) => "name" in node)
    const sleepers = named.filter((_, index) => index === 0 || draws.happens(0.3))
    return { ...calm, workflow: suspended(workflow, sleepers), outages: [deploymentAt(draws, point)] }
  }
  return draws.shuffled([...points]).flatMap((point) => [deployed(point, false), deployed(point, true)])
}

/** Disturbs a workflow at all points in one trial, and at up to `singlesMax` points one by one. */
export const search = async (
  subject: Subject,
  seed: number,
  features: ReadonlyArray<Feature>,
  singlesMax: number
): Promise<Finding | undefined> => {
  const draws = new Draws(seed)
  const workflow = generate(draws, features)
  const calm: Scenario = { ...subject, seed, workflow, outages: [] }
  const nodes = nodesOf(workflow).filter((node) => "name" in node)
  const suspendedAfter = (own: ReadonlyArray<Workflow>): Scenario => ({ ...calm, workflow: suspended(workflow, own) })
  // The last sleep makes the job replay its whole history.
  const replayed = suspendedAfter(nodes.slice(0, 1))
  const trial = await onTitan(replayed)
  const points = [...new Set(trial.events.map(pointOf))]
  const singles: ReadonlyArray<Scenario> = [
    ...nodes.slice(1).map((node) => suspendedAfter([node])),
    ...points.map((point) => ({ ...replayed, outages: [outageAt(draws, point)] }))
  ]
  const scenarios: ReadonlyArray<Scenario> = [
    suspendedAfter(nodes),
    { ...calm, outages: points.map((point) => ({ how: "close", point, afterMs: minute, downMs: 3 * hour })) },
    { ...calm, outages: points.map((point) => ({ how: "kill", point, afterMs: 0, downMs: 0 })) },
    ...draws.shuffled(singles).slice(0, singlesMax),
    ...subject.entry === "workflow" ? [{ ...calm, failsOnce: true }] : [],
    ...features.includes("changes") ? deployments(draws, calm, trial).slice(0, 2 * singlesMax) : []
  ]
  let finding = await findingOf(replayed, trial)
  for (const scenario of scenarios) finding ??= await findingOf(scenario, await onTitan(scenario))
  return finding
}

function* simplerWorkflows(node: Workflow): Iterable<Workflow> {
  if ("parts" in node) {
    const { parts } = node
    yield* parts
    for (const [index, part] of parts.entries()) {
      if (parts.length > 2) yield { ...node, parts: parts.toSpliced(index, 1) }
      for (const simpler of simplerWorkflows(part)) yield { ...node, parts: parts.with(index, simpler) }
    }
  } else if (node.kind === "step") {
    for (const key of ["options", "throws", "isLimited"] as const) if (node[key]) yield { ...node, [key]: undefined }
    for (const key of ["nested", "failures", "ms"] as const) if (node[key] > 0) yield { ...node, [key]: 0 }
  } else if (node.kind === "wait" && node.timeout !== undefined) {
    for (const index of node.sends.keys()) yield { ...node, sends: node.sends.toSpliced(index, 1) }
  }
}

function* simplerScenarios(scenario: Scenario): Iterable<Scenario> {
  const { outages } = scenario
  for (let count = outages.length; count > 0; count >>= 1) {
    for (let from = 0; from < outages.length; from += count) {
      yield { ...scenario, outages: outages.toSpliced(from, count) }
    }
  }
  for (const workflow of simplerWorkflows(scenario.workflow)) yield { ...scenario, workflow }
}

/** Simplifies a scenario for as long as it breaks the same rule. */
export const shrink = async (finding: Finding): Promise<Finding> => {
  for (const scenario of simplerScenarios(finding.scenario)) {
    const simpler = await findingOf(scenario, await onTitan(scenario))
    if (simpler?.rule === finding.rule) return shrink(simpler)
  }
  return finding
}

export const report = ({ detail, rule, scenario, trial }: Finding): string =>
  [
    `Seed ${scenario.seed} (${scenario.entry}, ${scenario.api}) breaks the rule "${rule}": ${detail}`,
    printScenario(scenario),
    printTrial(trial)
  ].join("\n\n")
