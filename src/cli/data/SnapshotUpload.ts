/** `titan snapshot upload`: makes one server upload a new snapshot to its archive. */
import * as Cause from "effect/Cause"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Security } from "../../layers/client-protocol/RaftClientHttp.ts"
import * as NodeHttpClient from "../../layers/http/platform/NodeHttpClient.ts"
import { describe } from "../../layers/peer/connections/PeerConnection.ts"
import { UploadedSnapshot, uploadPath } from "../../server/api/Api.ts"
import { byteSize } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { askInTurn, FailedAttempt, readRefusal } from "./AnyServer.ts"

/**
 * The time limits if `--timeout-ms` is not given. The timeout is long, because a server answers
 * only after its whole upload.
 */
const defaultLimits = { timeoutMs: 600_000, waitMs: 10_000 }

const lasting = (reason: string): FailedAttempt => new FailedAttempt({ reason, isPassing: false })

const ask = (url: string, { tls, token }: Security, timeoutMs: number) =>
  Effect.scoped(Effect.gen(function*() {
    const client = yield* NodeHttpClient.make(tls?.ca === undefined ? {} : { ca: tls.ca })
    const request = HttpClientRequest.post(`${new URL(url).origin}${uploadPath}`)
    const response = yield* client.execute(
      token === undefined ? request : HttpClientRequest.bearerToken(request, token)
    )
    if (response.status !== 200) return yield* readRefusal(response)
    const answer: unknown = yield* response.json
    if (!Schema.is(UploadedSnapshot)(answer)) return yield* lasting("it does not answer like a Titan server")
    return { ...answer, endpoint: url }
  })).pipe(
    Effect.catchTag("HttpClientError", (error) => Effect.fail(lasting(describe(Cause.fail(error))))),
    Effect.timeoutOrElse({
      duration: timeoutMs,
      orElse: () => Effect.fail(lasting(`no answer within ${timeoutMs} ms, but its upload may go on`))
    })
  )

export const command = Command.make("upload", {
  ...Client.flags,
  timeoutMs: Client.timeoutMs.pipe(
    Flag.optional,
    Flag.withDescription(
      "How long to wait for a server's upload, and for a leader, in milliseconds; default 600000 and 10000 (TITAN_TIMEOUT_MS)"
    )
  )
}, (given) =>
  Effect.gen(function*() {
    const limits = Option.map(given.timeoutMs, (ms) => ({ timeoutMs: ms, waitMs: ms }))
    const flags = { ...given, ...Option.getOrElse(limits, () => defaultLimits) }
    const uploaded = yield* askInTurn(
      flags,
      (url, security) => ask(url, security, flags.timeoutMs),
      (reasons) => `no server confirmed an upload, and it is safe to try again: ${reasons}`
    )
    const { index, location, sizeBytes } = uploaded
    yield* Client.print(flags, uploaded, `uploaded revision ${index} to ${location}: ${byteSize(sizeBytes)}`)
  })).pipe(
    Command.withDescription(
      "Upload a new snapshot to the archive of a running cluster, so that restores of later moments need no earlier object. Needs a token with the role admin. Exit code 4: no server confirmed an upload"
    )
  )
