/**
 * Adds an operator's rarer tasks to the plans of runs. They come from a random stream of their own,
 * so the faults and the other actions of a seed stay the same.
 */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Settings from "../../../src/domain/Settings.ts"
import type { StateMachine } from "../../../src/services/StateMachine.ts"
import { levelMax, levelMin } from "../../../src/support/Features.ts"
import { Draws } from "../../../src/testing/Draws.ts"
import type { Maintainer, Task } from "../../../src/testing/simulation/Maintenance.ts"
import * as Swarm from "../../../src/testing/simulation/Swarm.ts"
import { Addresses } from "./Addresses.ts"
import { Deaths } from "./Deaths.ts"
import { Ordeals } from "./Ordeals.ts"
import { Rejoins } from "./Rejoins.ts"
import { Releases } from "./Releases.ts"
import { noOutcomes, type Outcomes, Toolbox } from "./Toolbox.ts"

/** The tasks of each theme. Those that are listed twice happen twice as often. */
const kindsOf = {
  rejoins: ["Rejoin"],
  addresses: ["Move", "Swap"],
  releases: ["Upgrade", "Upgrade", "Hold", "Downgrade"],
  deaths: [
    "Die",
    "Die",
    "Die",
    "AddSpare",
    "AddSpare",
    "AddSpare",
    "AddReplica",
    "Return",
    "FailingSpare",
    "ShortPauses"
  ]
} as const

export type Theme = keyof typeof kindsOf
type Kind = typeof kindsOf[Theme][number]

export const allThemes = Object.keys(kindsOf) as ReadonlyArray<Theme>

export const isTheme = (name: string): name is Theme => Object.hasOwn(kindsOf, name)

const maintainerOf = (
  plan: Swarm.Plan,
  themes: ReadonlyArray<Theme>,
  outcomes: Outcomes,
  program: Layer.Layer<StateMachine>
) => {
  const rejoins = new Rejoins(outcomes)
  const addresses = new Addresses(outcomes)
  const deaths = new Deaths(outcomes)
  const ordeals = new Ordeals(outcomes)
  const releases = themes.includes("releases")
    ? new Releases(outcomes, program, levelMin + new Draws(plan.seed).below(levelMax - levelMin))
    : undefined

  const begin = (tools: Toolbox, { kind, luck, number }: Task): Effect.Effect<void> => {
    const draws = new Draws(luck)
    const tasks: Record<Kind, () => Effect.Effect<void> | undefined> = {
      Rejoin: () => rejoins.rejoin(tools, number, draws),
      Move: () => addresses.move(tools, 1, number, draws),
      Swap: () => addresses.move(tools, 2, number, draws),
      Upgrade: () => releases?.upgrade(tools, "present", draws),
      Hold: () => releases?.upgrade(tools, "held", draws),
      Downgrade: () => releases?.downgrade(tools, draws),
      Die: () => deaths.kill(tools, number, draws),
      AddSpare: () => deaths.add(tools, "Voter", draws),
      AddReplica: () => deaths.add(tools, "Learner", draws),
      Return: () => deaths.bringBack(tools),
      FailingSpare: () => ordeals.plan("FailingSpare", number, draws),
      ShortPauses: () => ordeals.plan("ShortPauses", number, draws)
    }
    return Effect.suspend(() => tasks[kind as Kind]() ?? Effect.void)
  }

  return {
    options: {
      ...themes.includes("addresses") && { transport: addresses.transport },
      ...releases && { stateMachine: releases.stateMachine }
    },
    restart: releases?.restart ?? ((cluster, id) => cluster.restart(id)),
    observe: (observed) => {
      for (const part of [rejoins, addresses, deaths, releases]) part?.observe(observed)
    },
    perform: Effect.fnUntraced(function*(parts, tasks) {
      const tools = new Toolbox(parts, plan)
      const planned = tasks.map((task) => Effect.delay(begin(tools, task), task.atMs))
      const end = Effect.delay(Effect.sync(() => void (tools.isOver = true)), plan.faultyMs)
      yield* Effect.all([...planned, end], { concurrency: "unbounded", discard: true })
      if (releases !== undefined) yield* releases.finish(tools)
      yield* deaths.finish(tools)
      yield* ordeals.perform(new Toolbox(parts, plan))
    }),
    check: (parts) => {
      const tools = new Toolbox(parts, plan)
      return Effect.andThen(addresses.check(tools), releases?.check(tools) ?? Effect.void)
    }
  } satisfies Maintainer
}

const drawTasks = (plan: Swarm.Plan, themes: ReadonlyArray<Theme>, draws: Draws): ReadonlyArray<Task> => {
  const { electionTimeoutMsMax } = { ...Settings.defaults, ...plan.settings }
  const firstNumber = Math.max(0, ...Swarm.numbersOf(plan)) + 1
  const tasks: Array<Task> = []
  for (const theme of themes) {
    const everyMs = electionTimeoutMsMax * draws.pick(theme === "deaths" ? [1, 2] : [2, 3, 6])
    for (let atMs = draws.below(2 * everyMs); atMs < plan.faultyMs; atMs += draws.between(1, 2 * everyMs)) {
      const kind = draws.pick<Kind>(kindsOf[theme])
      tasks.push({ number: firstNumber + tasks.length, atMs, kind, luck: draws.below(2 ** 32) })
    }
  }
  return tasks
}

/** Makes the leader replace members soon, and leaves most changes to it. */
const keepingVoters = (plan: Swarm.Plan, draws: Draws): Swarm.Plan => {
  const { operator, settings, size } = plan
  const { electionTimeoutMsMax } = { ...Settings.defaults, ...settings }
  const keepVoters = Math.max(3, draws.pick([size, size, size, size - 1, size + 1]))
  const acts = operator?.acts.filter(() => draws.happens(0.3)) ?? []
  return {
    ...plan,
    settings: { ...settings, keepVoters, replaceAfterMs: draws.between(5, 8) * electionTimeoutMsMax },
    operator: operator && { ...operator, acts, spares: Math.max(operator.spares, 3) },
    drill: undefined
  }
}

const extended = (usual: Swarm.Plan, themes: ReadonlyArray<Theme>, outcomes: Outcomes, draws: Draws): Swarm.Plan => {
  const tasks = drawTasks(usual, themes, draws)
  const plan = themes.includes("deaths") ? keepingVoters(usual, draws) : usual
  // The other workloads need commands that an earlier release lacks.
  const usesSingleKeys = themes.includes("releases")
  return {
    ...plan,
    maintenance: { tasks, usesSingleKeys, start: (program) => maintainerOf(plan, themes, outcomes, program) }
  }
}

const drawsOf = ({ seed }: Swarm.Plan): Draws => new Draws(Math.imul(seed, 0x7feb352d) ^ 0x846ca6b9)

const withDrawnThemes = (plan: Swarm.Plan, outcomes: Outcomes, draws: Draws): Swarm.Plan => {
  const first = draws.pick(allThemes)
  return extended(plan, allThemes.filter((theme) => draws.happens(0.3) || theme === first), outcomes, draws)
}

/** Gives tasks to 40 % of the runs that have an operator. */
export const sometimes = (outcomes: Outcomes = noOutcomes()): Swarm.Overrides => ({
  extend: (plan) => {
    const draws = drawsOf(plan)
    return draws.happens(0.4) && plan.operator !== undefined ? withDrawnThemes(plan, outcomes, draws) : plan
  }
})

/** Gives every run an operator, and tasks of one theme or more. */
export const always = (outcomes: Outcomes = noOutcomes()): Swarm.Overrides => ({
  operator: true,
  extend: (plan) => withDrawnThemes(plan, outcomes, drawsOf(plan))
})

/** Gives every run an operator, and the tasks of one theme. */
export const only = (theme: Theme, outcomes: Outcomes = noOutcomes()): Swarm.Overrides => ({
  operator: true,
  extend: (plan) => extended(plan, [theme], outcomes, drawsOf(plan))
})
