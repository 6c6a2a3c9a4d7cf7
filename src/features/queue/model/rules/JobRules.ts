/**
 * The rules of job queues execute a command, using only the command and the keys of its queue.
 * Every server runs them, so what they compute must not change within a feature level.
 */
import type { Action, JobCommand, NewJob } from "../JobCommands.ts"
import { type JobResult, noResult } from "../JobResults.ts"
import * as Records from "../QueueRecords.ts"
import * as Attempts from "./AttemptRules.ts"
import * as Dispatch from "./DispatchRules.ts"
import * as Groups from "./GroupRules.ts"
import type { Keys, Moves } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"
import { maintain } from "./MaintenanceRules.ts"
import { RuleContext } from "./RuleContext.ts"
import * as Schedules from "./ScheduleRules.ts"
import * as Steps from "./StepRules.ts"

export class Rules {
  readonly #context: RuleContext
  readonly moves: Moves

  constructor(store: Keys, command: Omit<JobCommand, "action">) {
    this.#context = new RuleContext(store, command)
    this.moves = this.#context.moves
  }

  execute(action: Action): JobResult {
    const context = this.#context
    const { keys, moves, store, timeMs } = context
    let result: JobResult = noResult
    switch (action._tag) {
      case "Work":
        // A worker whose lease has ended can still end the jobs that nobody has taken over.
        for (const end of action.ends) Attempts.end(context, action.worker, end)
        Groups.giveTurns(context)
        return { _tag: "Worked", isRegistered: Dispatch.toWorker(context, action) }
      case "Steps":
        return { _tag: "JobsAdded", areNew: action.steps.map((step) => Steps.add(store, keys, step)) }
      case "Add":
        result = { _tag: "JobsAdded", areNew: action.jobs.map((job) => add(context, job)) }
        break
      case "Fire":
        for (const job of Schedules.fire(store, keys, action.schedules, timeMs)) add(context, job)
        break
      case "Log":
        Logs.append(store, keys, action)
        break
      case "Keep":
        maintain(context, action.keys, action.seen)
        break
      default:
        // `JobExecution.ts` has already executed the other actions. They only need the steps below.
        break
    }
    Groups.giveTurns(context)
    // A job that begins needs a start time, and a `Bulk` command carries none. So after such a
    // command, dispatch nothing, and let the worker ask for the jobs.
    if (moves.waiting > 0 && action._tag !== "Bulk") Dispatch.toReceiver(context)
    return result
  }
}

/** Adds a job. Returns false if its id is taken. */
const add = (
  { keys, moves, store }: RuleContext,
  { dueMs, element: payload, id, replaces, ticket: value }: NewJob
): boolean => {
  const header = Records.decodeHeader(value)
  const ended = header.isCustomId ? store.get(keys.endOf(id)) : undefined
  if (header.isCustomId && ended === undefined && store.get(keys.job(id)) !== undefined) return false
  if (ended !== undefined) {
    if (replaces !== true) return false
    store.delete(keys.failedAt(Records.decodeOutcome(ended.value).at, id))
    store.delete(ended.key)
    Logs.sweep(store, keys, id, true)
  }
  store.put(keys.job(id), payload)
  if (dueMs === undefined) moves.wait(id, header)
  else store.put(keys.delayedUntil(dueMs, id), value)
  return true
}
