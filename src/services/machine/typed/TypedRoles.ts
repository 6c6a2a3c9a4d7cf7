/** Lets typed state machines require higher roles for some requests (`RequiredRoles.ts`). */
import type { Role } from "../../errors/RaftErrors.ts"
import type { Codecs } from "../encoding/TypedForms.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { StateMachine } from "../interface/MachineService.ts"

/**
 * Declares which requests need a higher role than usual, on servers whose clients have tokens.
 *
 * **Details**
 *
 * By default, commands need the role `write`, and queries need `read`. A function can only require
 * more, and returns `undefined` for the usual role. If it throws, the request needs `admin`.
 *
 * **Example** (A counter that only administrators can reset)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const Counter = StateMachine.reducer({
 *   command: Schema.TaggedUnion({ Add: { by: Schema.Int }, Reset: {} }),
 *   state: Schema.Int,
 *   initial: 0,
 *   apply: (total, command) => command._tag === "Add" ? total + command.by : 0,
 *   roles: { command: ({ _tag }) => _tag === "Reset" ? "admin" : undefined }
 * })
 * ```
 *
 * @category options
 * @since 0.2.0
 */
export interface NeededRoles<C, Q> {
  readonly roles?: {
    readonly command?: (command: C) => Role | undefined
    readonly query?: (query: Q) => Role | undefined
  } | undefined
}

const needed = <T>(
  { decode }: Codec<T>,
  roleOf: ((value: T) => Role | undefined) | undefined,
  request: Uint8Array
): Role | undefined => {
  if (roleOf === undefined) return undefined
  let value: T
  try {
    value = decode(request)
  } catch {
    // A request that doesn't decode needs no higher role, because the machine answers it with an
    // error and changes nothing.
    return undefined
  }
  try {
    return roleOf(value)
  } catch {
    return "admin"
  }
}

/** Returns the function with which a node finds out the role that a request needs. */
export const of = <C, R, Q, A>(
  { command, query }: Codecs<C, R, Q, A>,
  { roles }: NeededRoles<C, Q>
): Pick<StateMachine["Service"], "roleFor"> =>
  roles === undefined ? {} : {
    roleFor: (kind, request) => {
      if (kind === "command") return needed(command, roles.command, request)
      return kind === "query" ? needed(query, roles.query, request) : undefined
    }
  }
