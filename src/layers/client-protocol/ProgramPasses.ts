/**
 * Gives the program of a voter all rights at the other servers, as it has at its own. Otherwise its
 * rights would depend on which server leads (`decisions/rights.md`).
 *
 * The program sends a random pass when it opens a connection. The receiver asks the voter, at the
 * URL to which it would also send the log, whether the pass is from its process. A pass is valid
 * for one connection to one server, so a copy of it is useless.
 */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Predicate from "effect/Predicate"
import type * as Scope from "effect/Scope"
import { randomUUID } from "node:crypto"
import { isVoter, members } from "../../domain/Configuration.ts"
import type { Service } from "../../services/node/NodeService.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import type { MemberRequests } from "../http/MemberRequests.ts"
import { passHeader, passPath } from "../http/RpcPaths.ts"
import type { Grant } from "../http/Tokens.ts"
import type { Holder } from "../teams/GuardedNode.ts"

interface Issued {
  readonly from: string
  /** The URL that got the pass. */
  readonly to: string
  /** The receiver's name for the connection, with which it may ask again. */
  connection?: string
}

/** The passes of the open connections of this process. */
const issued = new Map<string, Issued>()

/** A connection waits this long for the confirmation, and then begins with its token's rights. */
const confirmMs = 1000

const watchMs = 1000

const headerOf = (...words: ReadonlyArray<string>): Record<string, string> => ({
  [passHeader]: words.map(encodeURIComponent).join(" ")
})

const wordsOf = (header = ""): ReadonlyArray<string> => header.split(" ")

/** Returns the header for one attempt to connect to `to`. */
export const issue = (node: Service, to: string): Effect.Effect<Record<string, string>, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { id } = yield* node.status
    const pass = randomUUID()
    issued.set(pass, { from: id, to })
    yield* Effect.addFinalizer(() => Effect.sync(() => issued.delete(pass)))
    return headerOf(id, pass)
  })

/** Tells another server whether a pass is from this one. The route needs no token. */
export const route = (node: Service, urlOf: UrlOf) =>
  HttpRouter.add("GET", passPath, ({ headers }) =>
    Effect.map(node.status, ({ configuration, id }) => {
      const [asker, pass = "", connection = ""] = wordsOf(headers[passHeader])
      const found = issued.get(pass)
      const receiver = members(configuration).find((one) => encodeURIComponent(one) === asker)
      const isValid = found?.from === id && receiver !== undefined &&
        URL.parse(urlOf(receiver) ?? "")?.origin === new URL(found.to).origin &&
        (found.connection ??= connection) === connection
      return HttpServerResponse.jsonUnsafe({ isOwnPass: isValid })
    }))

/** The caller on a connection with a pass. */
export interface Program {
  /** Returns the present rights. */
  readonly holder: () => Holder | undefined
  /** Follows the membership, and ends when the caller has no rights left. */
  readonly revoked: Effect.Effect<void>
}

/**
 * Returns a function that checks the header of a connection. While the pass is not confirmed, or
 * its server is no voter, the caller has the rights of its token, `grant`.
 */
export const makeCheck = (node: Service, urlOf: UrlOf, requests: MemberRequests) =>
  Effect.fnUntraced(function*(header: string, grant: Grant | undefined): Effect.fn.Return<Program> {
    const [sender, pass = ""] = wordsOf(header)
    const connection = randomUUID()
    let isConfirmed = false
    let ofVoter: Holder | undefined
    const update = Effect.gen(function*() {
      const { configuration, id: ownId } = yield* node.status
      const id = members(configuration).find((one) => encodeURIComponent(one) === sender && isVoter(configuration, one))
      const url = id === undefined ? undefined : urlOf(id)
      if (id !== undefined && url !== undefined && !isConfirmed) {
        const question = { id, url, path: passPath, headers: headerOf(ownId, pass, connection) }
        const answer = yield* Effect.orElseSucceed(Effect.timeout(requests.getJson(question), confirmMs), () => false)
        isConfirmed = Predicate.hasProperty(answer, "isOwnPass") && answer.isOwnPass === true
      }
      ofVoter = id !== undefined && isConfirmed ? { name: id, role: "admin" } : undefined
    })
    const holder = (): Holder | undefined => ofVoter ?? (grant?.isRevoked() === false ? grant : undefined)
    yield* update
    const watch = Effect.repeat(Effect.delay(update, watchMs), { while: () => holder() !== undefined })
    const tokenEnded = Effect.flatMap(grant?.revoked ?? Effect.never, () => ofVoter ? Effect.never : Effect.void)
    return { holder, revoked: Effect.raceFirst(watch, tokenEnded) }
  })
