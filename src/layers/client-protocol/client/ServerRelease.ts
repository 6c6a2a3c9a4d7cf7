/**
 * Keeps a client from sending requests to a server that might misread them or ignore a part of
 * them: a server before Titan 0.7.0, or a store of 0.7.0 at the feature level of such a release.
 */
import * as Effect from "effect/Effect"
import { Unreachable } from "../../../services/client/ClientErrors.ts"
import { explainFailure, isAccessRefused } from "../../../services/client/ClientRoute.ts"
import type { Connection } from "../../../services/client/Connection.ts"
import type { ServerStatus } from "../../../services/status/ServerStatus.ts"
import { levelMin } from "../../../support/Features.ts"

const tooOld = /^0\.[0-6]\./

const refuseOld = (release: string): Effect.Effect<void, Unreachable> => {
  if (!tooOld.test(release)) return Effect.void
  const reason = `it runs Titan ${release}, so upgrade the servers first, or use a client of that release`
  return Effect.fail(new Unreachable({ reason, obstacle: "OldRelease", isUnauthorized: true }))
}

/** The highest feature level that the store of 0.7.0 supports. */
const levelOfLastRelease = 9

/**
 * Refuses a store of 0.7.0 below `levelMin`, because it ignores some options of jobs. Later
 * releases take no requests there. Level 0 passes, because a new cluster begins with it, and it
 * refuses all commands of queues. On a server without the store, `level` belongs to the user's
 * machine.
 */
const refuseLowLevel = (status: ServerStatus): Effect.Effect<void, Unreachable> => {
  const { id, level = 0, supportedLevels, titanLevel, upgradesHeldBy = [], version } = status
  const isStore = titanLevel === undefined && supportedLevels?.[id] === levelOfLastRelease
  if (!version.startsWith("0.7.") || !isStore || level === 0 || level >= levelMin) return Effect.void
  // Without a hold, the level may be about to rise, as after a restore, so the client tries again.
  const isHeld = upgradesHeldBy.length > 0
  const step = isHeld
    ? `restart ${upgradesHeldBy.join(" ")} without --hold-upgrades`
    : "start all members with that release"
  const reason =
    `it runs Titan ${version} at feature level ${level}, and this client needs level ${levelMin}, so ${step}`
  return Effect.fail(new Unreachable({ reason, obstacle: "OldRelease", isUnauthorized: isHeld }))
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
    onSuccess: (found) => Effect.andThen(refuseOld(found.version), refuseLowLevel(found)),
    onFailure: (failure) =>
      Effect.fail(new Unreachable({ ...explainFailure(failure), isUnauthorized: isAccessRefused(failure) }))
  })
