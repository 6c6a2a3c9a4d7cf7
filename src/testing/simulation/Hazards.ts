/**
 * Finds mistakes in a user's machine that can lose or change data. Servers only warn about these
 * mistakes instead of refusing the machine, because programs that are already deployed contain such
 * mistakes. Simulated servers log nothing, so a test would otherwise never show the warnings.
 */
import * as Arr from "effect/Array"
import { describe } from "../../services/machine/encoding/Reply.ts"
import { allParts, findRepresentation } from "../../services/machine/encoding/SchemaLayout.ts"
import * as KeyedCommands from "../../services/machine/keys/KeyedCommands.ts"
import * as KeyedTimers from "../../services/machine/keys/KeyedTimers.ts"
import { initialBytesMax } from "../../services/machine/Limits.ts"
import { latestEncodings } from "../../services/machine/state/LevelRules.ts"
import { inexact, type Survey, surveying } from "../../services/machine/state/StateContent.ts"
import { type Chain, type Definition, definitionsOf } from "../../services/machine/typed/Definition.ts"
import type { Machine, Reducer } from "../../services/StateMachine.ts"
import { attempted } from "../history/Replay.ts"
import { machineOf, newestOf, type TestedMachine } from "../rules/TestedMachine.ts"
import { lineOf } from "../Values.ts"
import { type DrawCommand, withoutKeys } from "../versions/AddedKeys.ts"
import type { Previous } from "./DeploymentWorkload.ts"
import * as KeyFunctions from "./KeyFunctions.ts"

/**
 * The `Math` functions whose last digit depends on the JavaScript engine. Servers that use them in
 * `apply` could compute different states.
 */
const approximations = [
  ...["pow", "exp", "expm1", "log", "log2", "log10", "log1p", "cbrt", "hypot", "atan2"] as const,
  ...["sin", "cos", "tan", "asin", "acos", "atan", "sinh", "cosh", "tanh", "asinh", "acosh", "atanh"] as const
]

/**
 * Runs `work`, and calls `onFraction` whenever a function in `approximations` returns a fraction
 * during it. A whole result, such as that of `pow(10, 2)`, is harmless.
 */
const watchingMath = <A>(work: () => A, onFraction: (name: string) => void): A => {
  const originals = approximations.map((name) => [name, Math[name]] as const)
  for (const [name, original] of originals) {
    Reflect.set(Math, name, (...given: Array<number>): number => {
      const result: number = Reflect.apply(original, Math, given)
      if (Number.isFinite(result) && !Number.isInteger(result)) onFraction(name)
      return result
    })
  }
  try {
    return work()
  } finally {
    for (const [name, original] of originals) Reflect.set(Math, name, original)
  }
}

const problems = {
  events: "returns events, which servers drop. Give the machine the schema event",
  math: "whose last digit differs between versions of Node, so an updated server may compute another state. "
    + "Let the client put the value into the command, or compute it in a query",
  nodeType: "which versions of Node decode differently, so an updated server may compute another state. "
    + "Send it as a Schema.String, and convert it in a query or in the client",
  unfitInitial: "doesn't fit the schema state, so servers may begin with different states. "
    + "Correct initial, or the schema",
  largeInitial: "is larger than 1 MiB, so the log can't hold it, and servers may begin with different states. "
    + "Add the data by commands",
  shrinks: "adds to the state, but shrinks marks it. The leader accepts it even when memory is full, "
    + "so the servers can run out of memory. Remove it from shrinks"
}

/**
 * Finds a type in the commands' schema that different versions of Node may decode differently,
 * because decoding it uses Node's URL parser or its table of time zones.
 */
const nodeTypeIn = ({ schemas }: Definition): string | undefined =>
  allParts(schemas.command.ast)
    .map((part) => findRepresentation(part)?.id?.replace("effect/schema/", ""))
    .find((name) => /^(URL|TimeZone|TimeZoneNamed|DateTimeZoned)$/.test(name ?? ""))

/** Returns the reason why a cluster may be unable to pass this version's initial state on. */
const initialProblemOf = ({ content, reducer, version }: Definition): string | undefined => {
  const bytes = attempted(() => content.encode(reducer.initial, latestEncodings.initial))
  if (bytes === undefined) return problems.unfitInitial
  // The state of version 1 has no such limit, because the cluster's first snapshot holds it.
  return version > 1 && bytes.length > initialBytesMax ? problems.largeInitial : undefined
}

/**
 * Limits how often a state is checked for data that a snapshot would lose. Each check subtracts the
 * state's size from a budget, and each command adds this many bytes to it. So a large state is
 * checked less often than a small one.
 */
const surveyBytesPerCommand = 2000

type Note = (kind: string, text: () => string) => void

/**
 * Returns a function that checks the state after a command. It reports data that a snapshot would
 * lose, and a command that makes the state grow although the machine's option `shrinks` says that
 * it doesn't.
 */
const inspectorOf = ({ codecs, declared, schemas }: Definition, note: Note) => {
  const { shrinks } = declared()
  const survey = surveying(schemas.state, latestEncodings.snapshot)
  let budgetBytes = 1 << 20
  const surveyOf = (state: unknown): Survey | undefined => {
    // Ignore a state that can't be encoded, because the simulated servers report that themselves.
    const found = attempted(() => survey(state))
    if (found !== undefined) budgetBytes -= found.size.objectBytes + found.size.textBytes
    return found
  }
  return (before: unknown, command: unknown, state: unknown): void => {
    budgetBytes += surveyBytesPerCommand
    const after = budgetBytes > 0 ? surveyOf(state) : undefined
    if (after === undefined) return
    if (after.losses.length > 0) note("losses", () => `${inexact} (${after.losses.join("; ")})`)
    if (attempted(() => shrinks?.(codecs.command.encode(command))) !== true) return
    // Compare only `objectBytes`, which depends on the number of values in the state. Replacing a
    // value with a longer text or a larger number then doesn't count as growth.
    const hasGrown = after.size.objectBytes > (surveyOf(before)?.size.objectBytes ?? Infinity)
    if (hasGrown) note("shrinks", () => `the command ${lineOf(command)} ${problems.shrinks}`)
  }
}

const watching = <S, C, R, Q, A>(
  reducer: Reducer<S, C, R, Q, A>,
  definition: Definition,
  note: Note
): Reducer<S, C, R, Q, A> => {
  const { isFullFor, schemas } = definition
  const keyedTags = schemas[KeyedCommands.rule]?.tags ?? new Set()
  const inspect = inspectorOf(definition, note)
  return {
    ...reducer,
    apply: (before, command, at) => {
      const blame = (kind: string, problem: string): void =>
        note(kind, () => `the command ${lineOf(command)} ${problem}`)
      attempted(
        () => isFullFor?.(command, before),
        (error) => blame("isFullFor", `passes isFullFor only because that throws ${describe(error)}`)
      )
      const next = watchingMath(
        () => reducer.apply(before, command, at),
        (name) => blame(name, `calls Math.${name}, ${problems.math}`)
      )
      if (schemas.event === undefined && (next.events?.length ?? 0) > 0) blame("events", problems.events)
      // Servers fail such a command, and the expected answers must agree with theirs.
      const [keyed] = KeyedTimers.problemsOf(next.timers ?? {}, keyedTags)
      if (keyed !== undefined) throw new TypeError(keyed)
      inspect(before, command, next.state)
      return next
    }
  }
}

const missingKeys = (tags: ReadonlyArray<string>, clients: string): string =>
  `clients of ${clients} call ${tags.join(" and ")} without an idempotency key, so a repeated call runs again. `
  + "Let no caller repeat such a call until all servers and its own program have the key. "
  + `Then give the check the option allowMissingKeys: ${JSON.stringify(tags)}`

export class Hazards<S, C, R, Q, A> {
  /**
   * The newest version of the machine. Its `reducer`, which computes the expected answers, is
   * wrapped so that it also reports the mistakes that this module looks for.
   */
  readonly watched: Machine<S, C, R, Q, A>
  /** The first finding of each kind. */
  readonly #found = new Map<string, string>()
  readonly #note: Note = (kind, text) => void (this.#found.has(kind) || this.#found.set(kind, text()))
  readonly #chain: Chain | undefined

  constructor(tested: TestedMachine<S, C, R, Q, A>) {
    const note = this.#note
    const machine = machineOf(tested)
    const newest = newestOf(machine)
    const chain = definitionsOf(machine)
    this.#chain = chain
    this.watched = chain ? { ...newest, reducer: watching(newest.reducer, Arr.lastNonEmpty(chain), note) } : newest
    const type = chain && nodeTypeIn(Arr.lastNonEmpty(chain))
    if (type !== undefined) note("nodeType", () => `a command has a ${type}, ${problems.nodeType}`)
    // A log begins at version 1, and a machine without commands then goes straight to the newest.
    for (const one of chain?.filter(({ version }, i) => version === 1 || i === chain.length - 1) ?? []) {
      const problem = initialProblemOf(one)
      const ofVersion = chain?.at(-1)?.version === 1 ? "" : ` of version ${one.version}`
      if (problem !== undefined) note("initial", () => `the initial state${ofVersion} ${problem}`)
    }
    const version = chain?.find(({ isUnnumbered }) => isUnnumbered)?.version
    if (version === undefined) return
    note(
      "version",
      () =>
        `version ${version} has no number, so the commands of a client with its definition count as those of `
        + `version 1, and are converted. Add "version: ${version}" to it`
    )
  }

  /** Looks for mistakes in the `primaryKey` functions, and returns them. */
  checkKeys(command: DrawCommand, isDerived: boolean): ReadonlyArray<string> {
    const found = this.#chain ? KeyFunctions.problemsOf(Arr.lastNonEmpty(this.#chain), command, isDerived) : []
    for (const problem of found) this.#note(problem, () => problem)
    return found
  }

  /**
   * Looks for older clients that send a command without its idempotency key: those of the
   * `previous` program, and those of each earlier version that the machine still contains.
   */
  checkOlderClients(command: DrawCommand, previous: Previous | undefined, allowed: ReadonlyArray<string>): void {
    const chain = this.#chain
    if (chain === undefined) return
    const newest = Arr.lastNonEmpty(chain).version
    const deployed = previous && definitionsOf(machineOf(previous.machine))?.slice(-1)
    const generators = previous === undefined ? [command] : [command, previous.command]
    for (const client of [...deployed ?? [], ...chain.slice(0, -1)]) {
      const tags = withoutKeys(client, chain, generators).filter((tag) => !allowed.includes(tag))
      const clients = client.version === newest ? "the previous program" : `version ${client.version}`
      if (tags.length > 0) this.#note(`keys of ${clients}`, () => missingKeys(tags, clients))
    }
  }

  /**
   * Prints the findings with `process.emitWarning`, because a test that runs in `it.effect` doesn't
   * show Effect's log.
   */
  warn(): void {
    for (const text of this.#found.values()) process.emitWarning(`Simulation.check: ${text}`)
  }
}
