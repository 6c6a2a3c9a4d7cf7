/** The flags that the commands of `titan queue` share. */
import * as Argument from "effect/cli/Argument"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Jobs from "../../features/queue/client/QueueApi.ts"
import type * as JobQueue from "../../features/queue/JobQueue.ts"
import { type Row, table } from "../../features/queue/model/JobOptions.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { withoutOutcome } from "../../services/errors/OutcomePrefix.ts"
import { Malformed } from "../../services/StateMachine.ts"
import * as Client from "../Client.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as StoreRequest from "../store/StoreRequest.ts"
import * as Duration from "../text/Duration.ts"
import * as WholeNumber from "../text/WholeNumber.ts"

export const name = Argument.String("QUEUE").pipe(Argument.withDescription("Name of the queue, any text"))

const flagName = (option: string): string => option.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)

export type JobFlags = Readonly<Record<string, Option.Option<string | number>>>

/** Returns an optional flag for each of the job options in `rows`, such as `--group-limit`. */
export const jobFlags = (rows: ReadonlyArray<Row>) =>
  Object.fromEntries(rows.map(({ name, text, type }) => {
    const flag: Flag.Flag<string | number> = (type === "integer" ? WholeNumber.flag : Flag.String)(flagName(name))
    return [name, flag.pipe(Flag.optional, Flag.withDescription(text))]
  }))

export const parseRate = Effect.fnUntraced(function*(flag: string, text: string) {
  const [, jobs, per] = /^([1-9]\d{0,14})\/(.+)$/.exec(text) ?? []
  if (per === undefined) {
    return yield* usageError(`${flag} ${text}: expected a number of jobs and a time, such as 10/1s`)
  }
  return { jobs: Number(jobs), per: yield* Duration.parseMs(`${flag} ${text}:`, /^\d/.test(per) ? per : `1${per}`) }
})

const parseText = Effect.fnUntraced(function*({ min, name, type }: Row, text: string) {
  const flag = `--${flagName(name)}`
  if (type === "rate") return yield* parseRate(flag, text)
  if (type === "text" || type === "choice") {
    const problem = Client.argumentProblem(text)
    return problem === undefined ? text : yield* usageError(`${flag} ${problem}`)
  }
  const [first = "", longest, ...rest] = type === "backoff" ? text.split("..") : [text]
  if (longest === undefined) return yield* Duration.parseMs(flag, first, min ? 1 : 0)
  if (rest.length > 0) return yield* usageError(`${flag} ${text}: expected a duration, or two as in 1s..10min`)
  return { first: yield* Duration.parseMs(flag, first), longest: yield* Duration.parseMs(flag, longest) }
})

/** Returns the options that the flags stand for. */
export const parseJobFlags = Effect.fnUntraced(function*(flags: JobFlags) {
  const options: Record<string, unknown> = {}
  for (const row of table) {
    const given = Option.getOrUndefined(flags[row.name] ?? Option.none())
    options[row.name] = typeof given === "string" ? yield* parseText(row, given) : given
  }
  const problem = Jobs.valueProblem(options)
  if (problem !== undefined) return yield* usageError(withFlag(problem))
  return options as JobQueue.AddOptions & Jobs.QueueDefaults
})

/**
 * Replaces the option's name at the start of a message by its flag, such as `groupLimit` by
 * `--group-limit`.
 */
const withFlag = (message: string): string =>
  withoutOutcome(message).replace(
    /^\w+(?= must be (?:a whole number|one of))/,
    (option) => `--${flagName(option)}`
  )

/** Converts the error for an invalid option, whose message begins with its name. */
export const invalid = ({ message }: Malformed): CommandFailed => usageError(withFlag(message))

/** Returns a queue whose payloads and results are JSON text. */
export const open = (
  name: string,
  options: Omit<JobQueue.Options<string, string>, "name"> = {}
): Effect.Effect<JobQueue.JobQueue<string, string>, CommandFailed, KeyValueClient> => {
  const problem = Client.argumentProblem(name)
  return problem === undefined
    ? Effect.mapError(Jobs.makeWith({ ...options, name }, Jobs.asText), invalid)
    : Effect.fail(usageError(`the name of the queue ${problem}`))
}

type Queue = JobQueue.JobQueue<string, string>

/** Runs a read of a queue. */
export const read = <A, E extends Client.Refusal>(
  flags: Client.Flags,
  name: string,
  ask: (queue: Queue) => Effect.Effect<A, E>
): Effect.Effect<A, CommandFailed> =>
  StoreRequest.read(
    flags,
    (store) => Effect.provideService(Effect.flatMap(open(name), ask), KeyValueClient, store)
  )

/** Runs a write of a queue. */
export const write = <A, E extends Client.Refusal>(
  flags: Client.Flags,
  name: string,
  ask: (queue: Queue) => Effect.Effect<A, E>,
  options?: Omit<JobQueue.Options<string, string>, "name">
): Effect.Effect<A, CommandFailed> =>
  Client.write(
    flags,
    (store) =>
      Effect.provideService(Effect.flatMap(open(name, options), ask), KeyValueClient, store).pipe(
        Effect.mapError((error) => error instanceof Malformed ? invalid(error) : error)
      )
  )
