/** `titan transfer-leader [ID]`: makes another server the leader. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { RaftClient } from "../../services/RaftClient.ts"
import * as Client from "../Client.ts"
import * as ClusterChanges from "./ClusterChanges.ts"

export const command = Command.make("transfer-leader", {
  to: Argument.String("ID").pipe(
    Argument.optional,
    Argument.withDescription("Id of the new leader; default: the most up-to-date voter")
  ),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const to = Option.getOrUndefined(flags.to)
    if (to !== undefined) yield* ClusterChanges.validId(to)
    return yield* Client.withClient(
      flags,
      Effect.gen(function*() {
        const before = yield* ClusterChanges.leader(flags)
        yield* Effect.mapError((yield* RaftClient).transferLeadership(to), Client.toFailed)
        const after = yield* ClusterChanges.pollLeader(
          flags,
          (status) =>
            (to ?? status.id) === status.id && (status.term > before.term || to === before.id) ? status : undefined
        )
        if (after === undefined) {
          return yield* Client.toFailed({
            _tag: "NoLeader",
            message: `${before.id} has transferred its leadership, but ${
              to ?? "its successor"
            } did not report that it leads within ${flags.timeoutMs} ms: check titan status`
          })
        }
        const { id, leader, term } = after
        yield* Client.print(flags, { leader: { id, url: leader?.url ?? null }, term }, `${id} leads in term ${term}`)
      })
    )
  })).pipe(
    Command.withDescription(
      "Make another server the leader, such as before maintenance, and print its id. Exit code 3: no server can take over, or a different one did"
    )
  )
