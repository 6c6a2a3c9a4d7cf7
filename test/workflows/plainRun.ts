/** Runs a workflow without Titan, and hands it given outcomes one by one. */
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import { setImmediate } from "node:timers/promises"
import { asEffect, asPromise } from "./interpret.ts"
import type { Choice, Event, Outcome } from "./Trial.ts"
import { type Call, type CardError, type Code, failureText, numbering, type Scenario } from "./Workflow.ts"

/** A call is open from and until these numbers of outcomes. An interruption also closes it. */
export interface PlainCall {
  readonly from: number
  until: number
  readonly settle: (outcome: Outcome) => void
}

export interface PlainRun {
  readonly calls: ReadonlyMap<string, PlainCall>
  readonly result: string | undefined
}

export const plainRun = async (
  { api, workflow }: Scenario,
  history: ReadonlyArray<Event>,
  choices: ReadonlyArray<Choice>
): Promise<PlainRun> => {
  const calls = new Map<string, PlainCall>()
  const idOf = numbering()
  let handed = 0
  let result: string | undefined
  const begin = (call: Call, signal?: AbortSignal) =>
    new Promise<string>((resolve, reject) => {
      const close = (): void => {
        own.until = Math.min(own.until, handed)
      }
      const settle = ({ error, text }: Outcome): void => {
        close()
        if (error === undefined) resolve(text)
        else reject(error)
      }
      const own: PlainCall = { from: handed, until: Infinity, settle }
      signal?.addEventListener("abort", close)
      calls.set(idOf(call), own)
    })
  const beginEffect = (call: Call) =>
    Effect.tryPromise({ try: (signal) => begin(call, signal), catch: (error) => error as CardError })
  // This scheduler uses microtasks, so all continuations run before the next outcome.
  const scheduler = new Scheduler.MixedScheduler("sync")
  const codeIn = (round: string): Code => choices.findLast((choice) => choice.round === round)?.chosen ?? "new"
  const running = api === "promise"
    ? asPromise(workflow, {
      call: begin,
      choose: (_, round) => Promise.resolve(codeIn(round)),
      log: () => Promise.resolve(),
      pause: () => Promise.resolve()
    })
    : Effect.runPromise(
      asEffect(workflow, {
        call: beginEffect,
        choose: (_, round) => Effect.succeed(codeIn(round)),
        log: () => Effect.void,
        pause: () => Effect.void
      }),
      { scheduler }
    )
  void running.catch(failureText).then((value) => result = value)
  await setImmediate()
  for (const outcome of history) {
    handed++
    calls.get(outcome.id)?.settle(outcome)
    await setImmediate()
  }
  return { calls, result }
}
