/** Turns one handler for each procedure into the functions of `StateMachine.make`. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { LogIndex, Term } from "../../domain/Entry.ts"
import { propertiesOf } from "../../support/Properties.ts"
import type { Role } from "../errors/RaftErrors.ts"
import { explanations } from "../machine/typed/TypedMachine.ts"
import * as KnownOptions from "../options/KnownOptions.ts"
import type { Applied, NeededRoles, Reducer } from "../StateMachine.ts"
import { type AnyReply, type AnyRequest, failedTag, type Procedure, type Request } from "./Procedures.ts"
import { withFrames } from "./ShortTraces.ts"

/**
 * The place of a command in the log. `_Note` is a hint that appears in the compiler's error if a
 * handler reads a field that it doesn't get, such as `timeMs`.
 */
type Position<_Note> = { readonly index: LogIndex; readonly term: Term }

/**
 * The type of `timers` without `usesTime`. No value has this type, so setting timers is a compile
 * error. With `never` instead, the compiler would widen the `_tag` of each timer's command to
 * `string`.
 */
type WithoutTimers = { readonly "timers need the option usesTime: true of implement": never }

/**
 * The success of a command's handler. A procedure without `success` needs no `result`.
 *
 * @category models
 * @since 0.5.0
 */
export type Transition<S, A, C, E, UsesTime> =
  & (undefined extends A ? { readonly result?: A } : { readonly result: A })
  & {
    readonly state: S
    /** The events that the command emits. The machine must declare their schema as `event`. */
    readonly events?: ReadonlyArray<E> | undefined
    /** Needs `usesTime: true`. */
    readonly timers?: Applied<S, C, A>["timers"]
    /** `event` and `timer` exist only to make these misspellings of `events` and `timers` fail. */
    readonly event?: never
    readonly timer?: never
  }
  & (UsesTime extends true ? unknown : { readonly timers?: WithoutTimers })

/**
 * One pure function for each command and query.
 *
 * @category models
 * @since 0.5.0
 */
export type Handlers<S, C extends Procedure, Q extends Procedure, E = never, UsesTime = false> =
  & {
    readonly [P in C as P["_tag"]]: (
      state: S,
      payload: P["payloadSchema"]["Type"],
      at:
        & Position<UsesTime extends true ? unknown : "timeMs needs the option usesTime: true of implement">
        & (UsesTime extends true ? { readonly timeMs: number } : unknown)
    ) => Result.Result<Transition<S, P["successSchema"]["Type"], Request<C>, E, UsesTime>, P["errorSchema"]["Type"]>
  }
  & {
    readonly [P in Q as P["_tag"]]: (
      state: S,
      payload: P["payloadSchema"]["Type"]
    ) => Result.Result<P["successSchema"]["Type"], P["errorSchema"]["Type"]>
  }

/**
 * The state of a machine, and the settings that only servers need.
 *
 * @category options
 * @since 0.5.0
 */
export interface ImplementOptions<S, C extends Procedure, Q extends Procedure, UsesTime> {
  readonly state: Schema.Codec<S, unknown>
  readonly initial: NoInfer<S>
  /** Gives commands the leader's `timeMs`, and lets them set timers. */
  readonly usesTime?: UsesTime
  /** The procedures that need a higher role than `write` for commands, or `read` for queries. */
  readonly roles?: { readonly [Tag in (C | Q)["_tag"]]?: Role }
  /** The commands that make the state no larger. The leader accepts them when memory is full. */
  readonly shrinks?: ReadonlyArray<C["_tag"]>
  /** Returns true if the leader must refuse a command with the reason `DiskFull`. */
  readonly isFullFor?: (command: Request<C>, state: NoInfer<S>) => boolean
}

type AnyOptions<S> = ImplementOptions<S, Procedure, Procedure, boolean>

type Handler = (state: unknown, payload: object, at?: object) => Result.Result<unknown, unknown>
type Call = (state: unknown, request: AnyRequest, at?: object) => Result.Result<unknown, AnyReply>

const callOf = (procedure: Procedure, handler: Handler | undefined): Call => {
  if (typeof handler !== "function") throw new TypeError(`implement needs the function ${procedure._tag}`)
  const encode = Schema.encodeSync(procedure.errorSchema)
  const undeclared = `the handler ${procedure._tag} failed with an error that its procedure doesn't declare; `
    + "add it to the schema error of Rpc.make"
  const failed = (error: unknown): AnyReply => {
    try {
      return { _tag: failedTag(procedure), error: encode(error) }
    } catch (cause) {
      if (Schema.isSchemaError(cause)) explanations.set(cause, undeclared)
      throw cause
    }
  }
  // Limit stack traces, which make declared errors costly (`ShortTraces.ts`). One frame is enough,
  // because the log shows only the first frame of an exception.
  const handle = procedure.errorSchema.ast._tag === "Never" ? handler : withFrames(1, handler)
  // Remove `_tag`, because a handler may put its payload into the state, whose schema lacks it.
  return (state, { _tag, ...payload }, at) => {
    const outcome = handle(state, payload, at)
    if (Result.isResult(outcome)) return Result.mapError(outcome, failed)
    throw new TypeError(`the handler ${_tag} must return Result.succeed or Result.fail`)
  }
}

const byTag = (tags: ReadonlyArray<string>): Record<string, true> => Object.fromEntries(tags.map((tag) => [tag, true]))

const optionNames = byTag(["state", "initial", "usesTime", "roles", "shrinks", "isFullFor"])

const fields: ReadonlySet<string> = new Set(["state", "result", "events", "timers"])

/**
 * Throws if a handler returns an unknown field, or timers without `usesTime`. TypeScript allows
 * extra fields in a returned object, so a misspelt `timers` would otherwise be ignored silently.
 */
const checkFields = <S>(tag: string, next: { readonly timers?: unknown }, { usesTime }: AnyOptions<S>): void => {
  for (const name in next) {
    if (!fields.has(name)) {
      throw new TypeError(`the handler ${tag} returns ${name}; use state, result, events and timers`)
    }
  }
  if (next.timers !== undefined && usesTime !== true) {
    throw new TypeError(`the handler ${tag} returns timers; give implement usesTime: true`)
  }
}

interface Rules<S>
  extends
    Reducer<S, AnyRequest, AnyReply, AnyRequest, AnyReply>,
    NeededRoles<AnyRequest, AnyRequest>,
    Pick<AnyOptions<S>, "isFullFor" | "state" | "usesTime">
{
  readonly shrinks: ((command: AnyRequest) => boolean) | undefined
}

export const rulesOf = <S>(
  procedures: ReadonlyArray<Procedure>,
  options: AnyOptions<S>,
  handlers: object
): Rules<S> => {
  KnownOptions.check<object>(options, optionNames, "implement")
  const { roles, shrinks, ...others } = options
  // Check the procedure names in `roles` and `shrinks`. If a name in `roles` were misspelt, the
  // intended procedure would silently need only the default role.
  const tags = byTag(procedures.map(({ _tag }) => _tag))
  KnownOptions.check<object>(roles ?? {}, tags, "roles")
  KnownOptions.check<object>(byTag(shrinks ?? []), tags, "shrinks")
  const calls = new Map(procedures.map((one) => [one._tag, callOf(one, Reflect.get(handlers, one._tag))]))
  // The handler exists, because the schemas decode only the tags of known procedures.
  const call: Call = (state, request, at) => (calls.get(request._tag) as Call)(state, request, at)
  const roleOf = ({ _tag }: AnyRequest): Role | undefined => roles?.[_tag]
  return {
    ...others,
    roles: roles && { command: roleOf, query: roleOf },
    shrinks: shrinks && (({ _tag }) => shrinks.includes(_tag)),
    apply: (state, command, at) => {
      const outcome = call(state, command, at)
      if (Result.isFailure(outcome)) return { state, result: outcome.failure }
      const { _tag } = command
      const next = propertiesOf(outcome.success) as Partial<Applied<S, AnyRequest, unknown>>
      if (!("state" in next)) throw new TypeError(`the handler ${_tag} must succeed with { state, result }`)
      checkFields(_tag, next, options)
      return { state: next.state as S, result: { _tag, value: next.result }, events: next.events, timers: next.timers }
    },
    respond: (state, query) => {
      const outcome = call(state, query)
      return Result.isFailure(outcome) ? outcome.failure : { _tag: query._tag, value: outcome.success }
    }
  }
}
