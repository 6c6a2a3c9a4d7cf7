/**
 * Shared code of the commands that talk to a cluster: their flags, the client, and the exit codes
 * of errors.
 */
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Option from "effect/Option"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import { Gateways } from "../layers/client-protocol/client/Detours.ts"
import { isAtOwnUrl } from "../layers/client-protocol/client/OwnCluster.ts"
import * as RaftClientHttp from "../layers/client-protocol/RaftClientHttp.ts"
import { type KeyAnswer, type KeyQuery, textKeys } from "../layers/kv/client/StoreAccess.ts"
import { type KeyValueClient, make as makeStore } from "../layers/kv/KeyValueClient.ts"
import { keyProblem } from "../layers/kv/model/Limits.ts"
import { describeRefusals } from "../services/errors/CertificateProblems.ts"
import * as ErrorTable from "../services/errors/ErrorTable.ts"
import { type Explanation, isRefusal } from "../services/errors/Obstacle.ts"
import { replaceOutcome } from "../services/errors/OutcomePrefix.ts"
import { type EndpointStatus, RaftClient, type ReadError } from "../services/RaftClient.ts"
import type { Malformed } from "../services/StateMachine.ts"
import { visible } from "../services/text/VisibleText.ts"
import { CommandFailed, failed, notMet, unavailable, usage, usageError } from "./ExitCodes.ts"
import * as Credentials from "./settings/Credentials.ts"
import * as Endpoints from "./settings/Endpoints.ts"
import * as Sources from "./settings/Sources.ts"
import * as PlainFlag from "./text/PlainFlag.ts"
import * as WholeNumber from "./text/WholeNumber.ts"

type Ports = ReadonlyArray<number>

/** Returns `https` if `--ca` is given, because only servers with TLS need a CA. */
const chooseScheme = ({ ca }: Credentials.Given) => ca._tag === "Some" ? "https" : "http"

const onPorts = (ports: Ports, given: Credentials.Given) =>
  ports.map((port) => `${chooseScheme(given)}://127.0.0.1:${port}`)

/**
 * The default ports of `titan dev`, and of the single server that `titan` starts without arguments.
 * These are separate clusters, so a command uses one list or the other, but never mixes them.
 */
const portsOfDev: Ports = [7101, 7102, 7103]
const portsOfSingleServer: Ports = [7100]

export interface Flags extends Credentials.Given {
  readonly endpoints: ReadonlyArray<string>
  readonly timeoutMs: number
  readonly json: boolean
}

const timeoutMsDefault = 5000

/**
 * `--timeout-ms`: how long a command keeps trying. The `default` below is only shown to users. Each
 * command applies its own default.
 */
export const timeoutMs = Sources.int("timeout-ms", {
  meaning: "How long to try, in milliseconds",
  default: timeoutMsDefault
})

export const flags = {
  endpoints: Sources.list("endpoint", "endpoints", {
    meaning: "Base URL of a server; may be repeated",
    otherwise: "http://127.0.0.1:7101, 7102 and 7103 or, where none of these answers, 7100"
  }).pipe(Flag.map(Endpoints.split)),
  timeoutMs: timeoutMs.pipe(Flag.withDefault(timeoutMsDefault)),
  json: PlainFlag.json,
  ...Credentials.flags
}

export const ifRevision = WholeNumber.flag("if-revision").pipe(
  Flag.optional,
  Flag.withDescription("Only if the key has this revision; 0: only if it does not exist")
)

/**
 * Converts `--if-revision` to the condition of a write. Fails unless it is a whole number, 0 or
 * more.
 */
export const condition = (
  revision: { readonly _tag: "None" } | { readonly _tag: "Some"; readonly value: number }
): Effect.Effect<{ readonly ifRevision?: number }, CommandFailed> => {
  if (revision._tag === "None") return Effect.succeed({})
  return Number.isSafeInteger(revision.value) && revision.value >= 0
    ? Effect.succeed({ ifRevision: revision.value })
    : Effect.fail(usageError(`--if-revision ${revision.value}: expected a whole number from 0`))
}

/**
 * The consistency modes that a read can ask for: those of `RaftNode`, and `stale`. A server answers
 * a stale read at once, from the state that it has applied so far.
 */
const modes = ["linearizable", "lease", "follower", "stale"] as const

export interface Reading {
  readonly consistency: typeof modes[number]
  readonly minIndex: Option.Option<number>
}

export const reading = {
  consistency: Flag.Literals("consistency", modes).pipe(
    Flag.withDefault("linearizable"),
    Flag.withDescription(
      "linearizable: the leader confirms with a majority first; lease: the leader answers by itself while its lease lasts, if servers run with --lease-reads; " +
        "follower: linearizable, from any server; stale: from any server at once, possibly outdated; default linearizable"
    )
  ),
  minIndex: WholeNumber.flag("min-index").pipe(
    Flag.optional,
    Flag.withDescription(
      "With --consistency stale: read from a server that has applied at least this index, such as the revision of a write"
    )
  )
}

export const parseMinIndex = (
  { consistency, minIndex }: Reading
): Effect.Effect<{ readonly minIndex?: number }, CommandFailed> => {
  if (minIndex._tag === "None") return Effect.succeed({})
  if (consistency !== "stale") return Effect.fail(usageError("--min-index: only with --consistency stale"))
  return Number.isSafeInteger(minIndex.value) && minIndex.value >= 0
    ? Effect.succeed({ minIndex: minIndex.value })
    : Effect.fail(usageError(`--min-index ${minIndex.value}: expected a whole number from 0`))
}

/**
 * Returns an error text if the argument contains U+FFFD. Node decodes arguments as UTF-8 and
 * replaces invalid bytes with that character, so such an argument may differ from what was typed.
 */
export const argumentProblem = (argument: string): string | undefined =>
  argument.includes("\ufffd") ? "is not valid UTF-8, or contains the character U+FFFD, which looks the same" : undefined

export const validKey = (key: string): Effect.Effect<string, CommandFailed> => {
  const encodingProblem = argumentProblem(key)
  const problem = encodingProblem === undefined
    ? keyProblem(key)
    : `the key ${encodingProblem}; the HTTP API takes any key`
  return problem === undefined ? Effect.succeed(key) : Effect.fail(usageError(problem))
}

/**
 * Returns true if nothing listens at the URL. A slow server doesn't count as absent: it may be the
 * intended one, and a command must not go to another cluster instead.
 */
export const isAbsent = (one: EndpointStatus): boolean => one._tag === "Down" && one.obstacle === "NotListening"

/**
 * Returns the error of a command that got no answer from any server. `reasons` says why each server
 * gave none.
 */
export const noneAnswered = (reasons: ReadonlyArray<Explanation>): CommandFailed =>
  new CommandFailed({
    exitCode: unavailable,
    message: reasons.some(isRefusal)
      ? describeRefusals(reasons)
      : "no server is reachable",
    tag: "Unavailable"
  })

const makeClient = (
  { timeoutMs }: Flags,
  endpoints: ReadonlyArray<string>,
  security: RaftClientHttp.Security
): Layer.Layer<RaftClient> =>
  Layer.orDie(RaftClientHttp.layer({
    endpoints: [...new Set(endpoints)],
    deadlineMs: timeoutMs,
    attemptMs: Math.min(1000, timeoutMs),
    ...security
  }))

const pollMs = 100

/** Returns the first cluster with a listening server. Retries until `patienceMs` have passed. */
export const findRunning = <A, E, R>(
  clusters: ReadonlyArray<A>,
  isDown: (cluster: A) => Effect.Effect<boolean, E, R>,
  patienceMs: number
): Effect.Effect<A | undefined, E, R> =>
  Effect.gen(function*() {
    const untilMs = (yield* Clock.currentTimeMillis) + patienceMs
    for (;;) {
      for (const cluster of clusters) if (!(yield* isDown(cluster))) return cluster
      if ((yield* Clock.currentTimeMillis) + pollMs > untilMs) return undefined
      yield* Effect.sleep(pollMs)
    }
  })

/**
 * Returns the servers that the flags name, or those that run on this machine, and the credentials
 * for them. If none runs, waits up to `patienceMs` for one that was just started, and then fails.
 */
export const findServers = (
  given: Flags,
  patienceMs = 0
): Effect.Effect<
  { readonly endpoints: ReadonlyArray<string>; readonly security: RaftClientHttp.Security },
  CommandFailed
> => {
  for (const text of given.endpoints) {
    const problem = Endpoints.urlProblem(text, chooseScheme(given))
    if (problem !== undefined) return Effect.fail(usageError(`--endpoint ${text}: ${problem}`))
  }
  if (given.timeoutMs < 1) return Effect.fail(usageError(`--timeout-ms ${given.timeoutMs}: expected at least 1`))
  return Effect.gen(function*() {
    const security = yield* Credentials.read(given)
    if (given.endpoints.length > 0) return { endpoints: given.endpoints, security }
    const isDown = (endpoints: ReadonlyArray<string>) =>
      Effect.flatMap(RaftClient, (client) => client.status).pipe(
        Effect.map((all) => all.every(isAbsent)),
        Effect.provide(makeClient(given, endpoints, security))
      )
    const ofDev = onPorts(portsOfDev, given)
    const alone = onPorts(portsOfSingleServer, given)
    const found = yield* findRunning([ofDev, alone], isDown, patienceMs)
    if (found === undefined && patienceMs > 0) return yield* noServerRuns([...ofDev, ...alone])
    return { endpoints: found ?? ofDev, security }
  })
}

const noServerRuns = (endpoints: ReadonlyArray<string>): CommandFailed =>
  toFailed({
    _tag: "NoLeader",
    message: `nothing was done, because no server runs on this machine at ${
      endpoints.join(", ")
    }; start one, or name one with --endpoint`,
    outcome: "not-applied"
  })

/** Runs `effect` with a client for the cluster that the flags name. */
export const withClient = <A, E, R = never>(
  given: Flags,
  effect: Effect.Effect<A, E, R | RaftClient>,
  patienceMs = 0
): Effect.Effect<A, E | CommandFailed, Exclude<R, RaftClient>> =>
  Effect.flatMap(
    findServers(given, patienceMs),
    ({ endpoints, security }) => Effect.provide(effect, makeClient(given, endpoints, security))
  )

/**
 * Runs `effect` with a client for the members at `urls`. If this machine can't reach a member, a
 * server of `--endpoint` forwards the request to that member. If all URLs of `--endpoint` use TLS,
 * the client doesn't connect to a member without TLS, because that would expose the token.
 */
export const atMembers = <A, E>(
  given: Flags,
  urls: ReadonlyArray<string>,
  effect: Effect.Effect<A, E, RaftClient>
): Effect.Effect<A, E | CommandFailed> =>
  Effect.provideService(withClient({ ...given, endpoints: urls }, effect), Gateways, namedEndpoints(given))

/** Returns the URLs of `--endpoint` or, without that flag, all the default URLs on this machine. */
export const namedEndpoints = (given: Flags): ReadonlyArray<string> =>
  given.endpoints.length > 0 ? given.endpoints : onPorts([...portsOfDev, ...portsOfSingleServer], given)

/**
 * Returns true if this machine can use the URLs that the cluster lists for its members. The
 * evidence is a server that has answered at exactly the URL that the cluster lists for it. Behind a
 * tunnel or a proxy the two URLs differ, and a listed URL may then lead to an unrelated server.
 */
export const isInside = (given: Flags, answers: ReadonlyArray<EndpointStatus>): boolean =>
  answers.some((one) => one._tag === "Up" && namedEndpoints(given).includes(one.url) && isAtOwnUrl(one.url, one.status))

export interface Refusal {
  readonly _tag: string
  readonly message: string
  readonly outcome?: string
  readonly part?: string | undefined
}

/** Returns the error that ends a command, with the exit code of its tag. */
export const toFailed = (error: Refusal): CommandFailed => {
  if (error instanceof CommandFailed) return error
  const { _tag: tag, message, outcome, part } = error
  return new CommandFailed({
    // `part` is set if the token has no right to some part of the data. Such an error gets the
    // general exit code `failed`, whatever its tag. For example, a watch that is refused for lack
    // of a right has the same tag as an interrupted watch, and would otherwise exit with "cluster
    // unavailable".
    exitCode: part === undefined ? ErrorTable.rowOf(tag)?.exitCode ?? failed : failed,
    part,
    message,
    tag,
    ...(outcome === undefined ? {} : { outcome })
  })
}

/**
 * Converts the error of a read. Reads share their errors with writes, so a message may begin with
 * "not applied". This function replaces that prefix by "not answered". It drops the prefix if the
 * error is itself an answer, such as "there is no such lease".
 */
export const toReadFailure = (error: Refusal): CommandFailed => {
  const { exitCode, message, part, tag } = toFailed(error)
  const isAnswer = exitCode === notMet || exitCode === usage
  return new CommandFailed({
    exitCode,
    message: replaceOutcome(message, isAnswer ? "" : "not answered: "),
    part,
    ...(tag ? { tag } : {})
  })
}

/** Runs a write to the store. A condition that isn't met is an error, like any other failure. */
export const write = <A, E extends Refusal>(
  given: Flags,
  ask: (store: KeyValueClient["Service"]) => Effect.Effect<A, E>
): Effect.Effect<A, CommandFailed> =>
  withClient(
    given,
    Effect.flatMap(RaftClient, (client) => Effect.mapError(ask(makeStore(client)), toFailed)),
    given.timeoutMs
  )

/**
 * Tells how old the answer to a stale read may be. `appliedIndex` is the last entry that the server
 * has applied. `leaderContactAgeMs` is the time since it last heard from the leader, or null if it
 * never did.
 */
export interface Staleness {
  readonly appliedIndex?: number
  readonly leaderContactAgeMs?: number | null
}

export interface Answered {
  readonly answer: KeyAnswer
  readonly staleness: Staleness
}

const describeStaleness = (appliedIndex: number, ageMs: number | undefined): Staleness => ({
  appliedIndex,
  leaderContactAgeMs: ageMs === undefined ? null : Math.round(ageMs)
})

export const read = (
  given: Flags & Reading,
  query: KeyQuery
): Effect.Effect<Answered, CommandFailed> =>
  Effect.gen(function*() {
    const { consistency } = given
    const options = yield* parseMinIndex(given)
    const ask = Effect.flatMap(RaftClient, (client): Effect.Effect<Answered, ReadError | Malformed> => {
      const store = textKeys(client)
      if (consistency !== "stale") {
        return Effect.map(store.read(query, { consistency }), (answer) => ({ answer, staleness: {} }))
      }
      return Effect.map(store.readStale(query, options), ({ answer, appliedIndex, leaderContactAgeMs }) => ({
        answer,
        staleness: describeStaleness(appliedIndex, leaderContactAgeMs)
      }))
    })
    return yield* withClient(given, Effect.mapError(ask, toReadFailure), given.timeoutMs)
  })

/**
 * Prints one line: JSON with `--json`, otherwise `text`. `JSON.stringify` leaves some control
 * characters unescaped, so `visible` escapes them, which doesn't change the JSON's meaning.
 */
export const print = (given: Pick<Flags, "json">, value: unknown, text: string): Effect.Effect<void> =>
  Console.log(given.json ? visible(JSON.stringify(value)) : text)

/** Writes unchanged bytes to stdout, followed by a line break on a terminal. */
export const printBytes = (bytes: Uint8Array) =>
  Effect.gen(function*() {
    const stdio = yield* Stdio.Stdio
    const parts = (yield* stdio.stdoutIsTerminal) ? [bytes, new TextEncoder().encode("\n")] : [bytes]
    // Ignore write errors here, because `OutputErrors.ts` watches stdout and reports them. A reader
    // that closes the pipe early doesn't count as an error.
    yield* Effect.ignore(Stream.run(Stream.fromIterable(parts), stdio.stdout()))
  })

export const notFound = (key: string, revision?: number): CommandFailed => {
  const then = revision === undefined ? "" : ` at revision ${revision}`
  return toFailed({ _tag: "KeyNotFound", message: `${key}: not found${then}` })
}

export const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64")
