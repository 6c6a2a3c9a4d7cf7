/**
 * The routes that change the cluster: `/v1/members`, `/v1/configuration` and `/v1/leadership`. The
 * leader handles them, and other servers redirect to it.
 */
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as Schedule from "effect/Schedule"
import * as Configuration from "../../../domain/Configuration.ts"
import * as ConfigurationChanges from "../../../domain/ConfigurationChanges.ts"
import * as RaftNode from "../../../services/RaftNode.ts"
import { futureVoters } from "../../../services/status/KeptVoters.ts"
import { listMembers } from "../../../services/status/ServerStatus.ts"
import * as Tolerance from "../../health/Tolerance.ts"
import * as Api from "../Api.ts"
import * as Conditions from "../Conditions.ts"
import * as JsonBody from "../JsonBody.ts"
import { successorMs } from "../Limits.ts"
import * as Responses from "../Responses.ts"

type Node = RaftNode.RaftNode["Service"]
type Request = Responses.Request
type Query = { readonly "dry-run"?: "true" | "false" }

const addition = ({ becomes = "voter", id, url }: typeof Api.NewMember.Type): Configuration.Change => ({
  _tag: "Add",
  id,
  // Normalizes the address, because addresses are compared as text.
  address: new URL(url).origin,
  becomes: becomes === "voter" ? "Voter" : "Learner"
})

const tags = { promote: "Promote", demote: "Demote", remove: "Remove" } as const

const toChange = (asked: typeof Api.Changes.Type["changes"][number]): Configuration.Change =>
  asked.change === "add" ? addition(asked) : { _tag: tags[asked.change], id: asked.id }

const report = (status: RaftNode.Status, { urlOf }: Responses.Urls) => ({
  clusterId: status.clusterId,
  index: status.configurationIndex,
  committed: status.isConfigurationCommitted,
  members: listMembers(status.configuration, urlOf)
})

/**
 * Returns the response to a dry run: the fault tolerance before and after the change. Learners that
 * will become voters are counted as voters.
 */
const preview = (status: RaftNode.Status, next: Configuration.Configuration) => {
  const { configuration: now, keptVoters } = status
  const faults = Tolerance.seenBy(status)
  return {
    dryRun: true as const,
    before: Tolerance.summarize(now, faults),
    after: Tolerance.summarize(next, faults, futureVoters({ configuration: next, keptVoters })),
    joint: ConfigurationChanges.votersMoved(now, next) > 1
  }
}

/** Makes the changes, or returns a preview of them. */
const change =
  (node: Node, urls: Responses.Urls) =>
  (
    request: Request,
    query: Query,
    changes: ReadonlyArray<Configuration.Change>
  ) =>
    Effect.gen(function*() {
      if (query["dry-run"] === "true") {
        const next = yield* node.previewReconfigure(changes)
        return preview(yield* node.status, next)
      }
      yield* node.reconfigure(changes)
      return report(yield* node.status, urls)
    }).pipe(Responses.answerErrors(urls, request))

/**
 * After a leadership transfer, returns the new leader as soon as this server knows it. `leader` is
 * `null` if none is known after `successorMs`.
 */
const successor = (node: Node, { urlOf }: Responses.Urls) =>
  node.status.pipe(
    Effect.repeat({ until: ({ leaderId }) => leaderId !== undefined, schedule: Schedule.spaced(10) }),
    Effect.timeoutOrElse({ duration: successorMs, orElse: () => node.status }),
    Effect.map(({ leaderId: id, term }) => ({
      leader: id === undefined ? null : { id, url: urlOf(id) ?? null },
      term
    }))
  )

const transfer = (node: Node, urls: Responses.Urls, request: Request, to: string | undefined) =>
  node.transferLeadership(to).pipe(
    Effect.andThen(successor(node, urls)),
    Responses.answerErrors(urls, request)
  )

export const group = (urls: Responses.Urls) =>
  HttpApiBuilder.group(Api.Api, "cluster", (handlers) =>
    Effect.gen(function*() {
      const node = yield* RaftNode.RaftNode
      const changed = change(node, urls)
      /** Handles a change of the one server that the path names. */
      const single =
        (tag: "Promote" | "Demote" | "Remove") =>
        ({ params: { id }, query, request }: {
          readonly params: { readonly id: string }
          readonly query: Query
          readonly request: Request
        }) =>
          Effect.gen(function*() {
            yield* Responses.discardBody(request)
            yield* Conditions.refuseAll(request)
            return yield* changed(request, query, [{ _tag: tag, id }])
          })
      return handlers
        .handle("members", () => Effect.map(node.status, (status) => report(status, urls)))
        .handleRaw("add", ({ query, request }) =>
          Effect.gen(function*() {
            return yield* changed(request, query, [addition(yield* JsonBody.read(request, Api.NewMember))])
          }))
        .handle("remove", single("Remove"))
        .handle("promote", single("Promote"))
        .handle("demote", single("Demote"))
        .handleRaw("reconfigure", ({ query, request }) =>
          Effect.gen(function*() {
            const { changes } = yield* JsonBody.read(request, Api.Changes)
            return yield* changed(request, query, changes.map(toChange))
          }))
        .handleRaw("transfer", ({ request }) =>
          Effect.gen(function*() {
            const { to } = yield* JsonBody.read(request, Api.Successor)
            return yield* transfer(node, urls, request, to)
          }))
    }))
