/**
 * Gives an application that runs in a voter's process all rights at the other servers, just as it
 * has all rights at its own server. Otherwise its rights would depend on which server leads
 * (`decisions/rights.md`).
 *
 * The application sends a *pass*, a random id, when it opens a connection. The receiving server
 * then asks the application's voter whether that voter's process has issued the pass. The receiver
 * asks at the URL to which it would also send the log. A pass is valid for one connection to one
 * server, so a copy of it is useless.
 */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Predicate from "effect/Predicate"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { randomUUID } from "node:crypto"
import { isVoter, members } from "../../domain/Configuration.ts"
import type { Service } from "../../services/node/NodeService.ts"
import { type Outline, outlineOf } from "../../services/status/Outline.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import type { MemberRequests } from "../http/MemberRequests.ts"
import { passHeader, passPath } from "../http/RpcPaths.ts"
import type { Grant } from "../http/Tokens.ts"
import type { Holder } from "../teams/GuardedNode.ts"

interface Issued {
  readonly from: string
  /** The URL of the server to which the pass was sent. */
  readonly to: string
  /**
   * The id that the receiving server has given the connection. The first request to confirm the
   * pass sets it, and later requests must name the same id.
   */
  connection?: string
}

/** The passes of the open connections of this process. */
const issued = new Map<string, Issued>()

/**
 * How long a new connection waits for its pass to be confirmed. After that, it begins with only the
 * rights of its token.
 */
const confirmMs = 1000

/**
 * The timeout of later attempts to confirm a pass. It is long enough for a slow link, because the
 * connection no longer waits for the result.
 */
const confirmAgainMs = 10_000

/** The most requests to confirm a pass that may be in flight to one voter at once. */
const questionsMax = 4

const watchMs = 1000

const headerOf = (...words: ReadonlyArray<string>): Record<string, string> => ({
  [passHeader]: words.map(encodeURIComponent).join(" ")
})

const wordsOf = (header = ""): ReadonlyArray<string> => header.split(" ")

const named = (word: string | undefined, ids: ReadonlyArray<string>): string | undefined =>
  ids.find((one) => encodeURIComponent(one) === word)

/** Issues a pass for one attempt to connect to the URL `to`, and returns it as a header. */
export const issue = (node: Service, to: string): Effect.Effect<Record<string, string>, never, Scope.Scope> =>
  Effect.gen(function*() {
    const { id } = yield* outlineOf(node)
    const pass = randomUUID()
    issued.set(pass, { from: id, to })
    yield* Effect.addFinalizer(() => Effect.sync(() => issued.delete(pass)))
    return headerOf(id, pass)
  })

/** The route that tells another server whether this server has issued a pass. It needs no token. */
export const route = (node: Service, urlOf: UrlOf) =>
  HttpRouter.add(
    "GET",
    passPath,
    ({ headers }) =>
      Effect.map(outlineOf(node), ({ configuration, id, leaderId = id }) => {
        const [asker, pass = "", connection = ""] = wordsOf(headers[passHeader])
        const found = issued.get(pass)
        if (found?.from !== id) return HttpServerResponse.jsonUnsafe({ isOwnPass: false })
        const receiver = named(asker, [...members(configuration), leaderId])
        const url = receiver === undefined ? undefined : urlOf(receiver)
        // Answer "try later" instead of "no". The asker may be a new member that this server
        // doesn't know yet, and it would not ask again after a denial.
        if (url === undefined) return HttpServerResponse.empty({ status: 503 })
        const isOwnPass = URL.parse(url)?.origin === new URL(found.to).origin &&
          (found.connection ??= connection) === connection
        return HttpServerResponse.jsonUnsafe({ isOwnPass })
      })
  )

/** The rights of a program that has opened its connection with a pass. */
export interface Program {
  /** Returns the present rights. */
  readonly holder: () => Holder | undefined
  /** Ends when the caller loses rights, for example because its server is no longer a voter. */
  readonly revoked: Effect.Effect<void>
}

/**
 * Returns a function that checks the pass in a new connection's header. Until the voter that issued
 * the pass has confirmed it, the caller has only the rights of its token, `grant`.
 */
export const makeCheck = (
  outline: Effect.Effect<Pick<Outline, "configuration" | "id">>,
  urlOf: UrlOf,
  requests: Pick<MemberRequests, "getJson">
) => {
  // Anybody can send a pass. So callers without a token get a semaphore of their own, and can't
  // delay the confirmations for callers with one.
  const turns = new Map<string, Semaphore.Semaphore>()
  const turnsFor = (key: string): Semaphore.Semaphore => {
    if (!turns.has(key)) turns.set(key, Semaphore.makeUnsafe(questionsMax))
    return turns.get(key) as Semaphore.Semaphore
  }
  return Effect.fnUntraced(function*(header: string, grant: Grant | undefined): Effect.fn.Return<Program> {
    const [sender, pass = ""] = wordsOf(header)
    const connection = randomUUID()
    const voter = Effect.map(
      outline,
      ({ configuration }) => named(sender, members(configuration).filter((one) => isVoter(configuration, one)))
    )
    let isAnswered = !/^[\da-f-]{36}$/.test(pass)
    let ofVoter: Holder | undefined
    const ask = Effect.fnUntraced(function*(waitMs: number) {
      const id = isAnswered ? undefined : yield* voter
      const url = id === undefined ? undefined : urlOf(id)
      if (id === undefined || url === undefined) return
      const headers = headerOf((yield* outline).id, pass, connection)
      const answer = yield* requests.getJson({ id, url, path: passPath, headers }).pipe(
        turnsFor(`${grant === undefined} ${id}`).withPermit,
        Effect.timeout(waitMs),
        Effect.orElseSucceed(() => undefined)
      )
      if (!Predicate.hasProperty(answer, "isOwnPass")) return
      isAnswered = true
      if (answer.isOwnPass === true) ofVoter = { name: id, role: "admin" }
    })
    yield* ask(confirmMs)
    const asking = Effect.repeat(Effect.delay(ask(confirmAgainMs), watchMs), { until: () => isAnswered })
    const asToken = Effect.raceFirst(
      grant?.revoked ?? Effect.void,
      Effect.suspend(() =>
        isAnswered ? Effect.never : Effect.flatMap(asking, () => ofVoter ? Effect.void : Effect.never)
      )
    )
    // End the connection once the caller's server is no longer a voter. A subscription's rights are
    // checked only at its start, so an open subscription would otherwise keep all rights.
    const asVoter = Effect.map(
      Effect.repeat(Effect.delay(voter, watchMs), { until: (id): boolean => id === undefined }),
      () => void (ofVoter = undefined)
    )
    return {
      holder: () => ofVoter ?? (grant?.isRevoked() === false ? grant : undefined),
      revoked: Effect.flatMap(ofVoter ? Effect.void : asToken, () => ofVoter ? asVoter : Effect.void)
    }
  })
}
