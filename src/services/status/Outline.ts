/**
 * The fields of a status that periodic checks read. A whole status asks every part of the node for
 * its report, which is too much work for an idle server to do several times a second.
 */
import type * as Effect from "effect/Effect"
import type { Status } from "./NodeStatus.ts"

export type Outline = Pick<
  Status,
  | "configuration"
  | "configurationIndex"
  | "id"
  | "isStopped"
  | "lastApplied"
  | "leaderId"
  | "leaderless"
  | "peers"
  | "receiving"
  | "role"
  | "snapshot"
  | "term"
  | "timeMs"
  | "transfer"
>

/**
 * A node from which an outline can be read. `outline` is optional, because a program may provide
 * its own `RaftNode` with only `status`.
 */
export interface Outlined {
  readonly status: Effect.Effect<Status>
  readonly outline?: Effect.Effect<Outline>
}

export const outlineOf = ({ outline, status }: Outlined): Effect.Effect<Outline> => outline ?? status
