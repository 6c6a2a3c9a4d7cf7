/** Runs a workflow as ordinary code. Its result names every value and branch that led to it. */
import * as Effect from "effect/Effect"
import {
  type Call,
  type Change,
  type Code,
  errorText,
  inRound,
  Listed,
  type Padding,
  partOf,
  quickStep,
  rounds,
  versionOf,
  type Workflow
} from "./Workflow.ts"

/** Makes the calls of a workflow, with or without Titan. */
export interface Calls<Result, Done, Chosen> {
  readonly choose: (change: Change, round: string) => Chosen
  readonly call: (call: Call) => Result
  readonly log: () => Done
  readonly pause: () => Done
}

export type Task = Effect.Effect<string, unknown>

const microtasks = async (count: number): Promise<void> => {
  for (let done = 0; done < count; done++) await Promise.resolve()
}

const listed = (values: ReadonlyArray<string>): string => `[${values.join(", ")}]`

const catches = ({ kind }: Workflow, error: unknown): boolean => kind !== "catchListed" || error instanceof Listed

const roundNames = Array.from({ length: rounds }, (_, index) => `.${index}`)

export const asPromise = (
  workflow: Workflow,
  calls: Calls<Promise<string>, Promise<unknown>, Promise<Code>>
): Promise<string> => {
  const pad = ({ code }: Padding) => typeof code === "string" ? calls[code]() : microtasks(code)
  const run = async (node: Workflow, round: string): Promise<string> => {
    if (!("parts" in node)) return calls.call(inRound(node, round))
    const first = partOf(node, 0)
    const values: Array<string> = []
    switch (node.kind) {
      case "before":
        await pad(node)
        return run(first, round)
      case "after": {
        const value = await run(first, round)
        await pad(node)
        return value
      }
      case "sequence":
        for (const part of node.parts) values.push(await run(part, round))
        return listed(values)
      case "loop":
        for (const name of roundNames) values.push(await run(first, name))
        return listed(values)
      case "all":
        return listed(await Promise.all(node.parts.map((part) => run(part, round))))
      case "race": {
        const won = await Promise.race(node.parts.map(async (part, at) => ({ at, value: await run(part, round) })))
        return listed([won.value, await run(quickStep(`${node.name}-won-by-${won.at}`), round)])
      }
      case "change":
        return run(versionOf(node, await calls.choose(node, round)), round)
      case "finally":
        try {
          values.push(await run(first, round))
        } finally {
          values.push(await run(partOf(node, -1), round))
        }
        return listed(values)
      case "catch":
      case "catchListed":
      case "retry":
        try {
          return await run(first, round)
        } catch (error) {
          if (!catches(node, error)) throw error
          return listed([errorText(error), await run(partOf(node, -1), round)])
        }
    }
  }
  return run(workflow, "")
}

export const asEffect = (
  workflow: Workflow,
  calls: Calls<Task, Effect.Effect<unknown, unknown>, Effect.Effect<Code, unknown>>
): Task => {
  const pad = ({ code }: Padding) => typeof code === "string" ? calls[code]() : Effect.promise(() => microtasks(code))
  const run = (node: Workflow, round: string): Task => {
    if (!("parts" in node)) return Effect.suspend(() => calls.call(inRound(node, round)))
    const parts = node.parts.map((part) => run(part, round))
    const first = run(partOf(node, 0), round)
    const following = (value: string, next: Task): Task => Effect.map(next, (own) => listed([value, own]))
    switch (node.kind) {
      case "before":
        return Effect.andThen(Effect.suspend(() => pad(node)), first)
      case "after":
        return Effect.tap(first, () => pad(node))
      case "sequence":
        return Effect.map(Effect.all(parts), listed)
      case "loop":
        return Effect.map(Effect.forEach(roundNames, (name) => run(partOf(node, 0), name)), listed)
      case "all":
        return Effect.map(Effect.all(parts, { concurrency: "unbounded" }), listed)
      case "race": {
        const contestants = parts.map((part, at) => Effect.map(part, (value) => ({ at, value })))
        return Effect.flatMap(
          contestants.reduce((left, right) => Effect.raceFirst(left, right)),
          (won) => following(won.value, run(quickStep(`${node.name}-won-by-${won.at}`), round))
        )
      }
      case "change":
        return Effect.flatMap(
          Effect.suspend(() => calls.choose(node, round)),
          (code) => run(versionOf(node, code), round)
        )
      case "finally":
        // A finalizer would also run at each wait, which interrupts the handler.
        return Effect.matchEffect(first, {
          onSuccess: (value) => following(value, run(partOf(node, -1), round)),
          onFailure: (error) => Effect.andThen(run(partOf(node, -1), round), Effect.fail(error))
        })
      case "catch":
      case "catchListed":
      case "retry":
        return Effect.catch(
          first,
          (error) =>
            catches(node, error) ? following(errorText(error), run(partOf(node, -1), round)) : Effect.fail(error)
        )
    }
  }
  return run(workflow, "")
}
