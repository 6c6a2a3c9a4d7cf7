/**
 * Keeps a client from sending requests to a server before Titan 0.7.0, which might misread them or
 * ignore a part of them.
 */
import * as Effect from "effect/Effect"
import { Unreachable } from "../../../services/client/ClientErrors.ts"
import { explainFailure, isAccessRefused } from "../../../services/client/ClientRoute.ts"
import type { Connection } from "../../../services/client/Connection.ts"

const tooOld = /^0\.[0-6]\./

const refuseOld = (release: string): Effect.Effect<void, Unreachable> => {
  if (!tooOld.test(release)) return Effect.void
  const reason = `it runs Titan ${release}, so upgrade the servers first, or use a client of that release`
  return Effect.fail(new Unreachable({ reason, obstacle: "OldRelease", isUnauthorized: true }))
}

/**
 * Checks a new connection, before it carries any request of the caller. `announced` is the release
 * in the server's answer to the upgrade. Servers of 0.7.0 announce none, and neither does any
 * server on a WebSocket. In those cases, this asks for the server's status.
 */
export const check = (
  { status }: Pick<Connection, "status">,
  announced: string | undefined
): Effect.Effect<void, Unreachable> =>
  announced !== undefined ? refuseOld(announced) : Effect.matchEffect(status, {
    onSuccess: ({ version }) => refuseOld(version),
    onFailure: (failure) =>
      Effect.fail(new Unreachable({ ...explainFailure(failure), isUnauthorized: isAccessRefused(failure) }))
  })
