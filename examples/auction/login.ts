/**
 * Signs users in with a password, and gives them a signed cookie. Every server has the secret, so
 * each accepts the cookies of the others.
 *
 * Scripts can't read that cookie, and it is valid only together with a second one, the session's
 * random id. The page deletes the id to sign out, which needs no server, and all tabs can see that.
 */
import { Clock, Effect, Layer, Redacted, Schema } from "effect"
import { Cookies, HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
import { createHmac, hash, randomUUID, timingSafeEqual } from "node:crypto"
import * as Config from "./config.ts"
import { Auth, sessionCookie, SignedOut, TooManyCalls, User } from "./protocol.ts"

const signedCookie = "auction"
const lifetimeMs = 12 * 60 * 60_000

/** The open calls of a user on one server. Otherwise one user could take all its subscriptions. */
const callsMax = 100

/** The time of this comparison tells nothing about the texts. */
const isSame = (a: string, b: string) => timingSafeEqual(hash("sha256", a, "buffer"), hash("sha256", b, "buffer"))

const sessions = Effect.gen(function*() {
  const secret = Redacted.value(yield* Config.secret)
  const users = Object.entries(yield* Config.users)
  const passwords = new Map(users.map(([user, password]) => [user, Redacted.value(password)]))
  // The signature covers the password, so that a new password ends the user's sessions.
  const cookieOf = (user: string, untilMs: number, session: string) => {
    const signed = JSON.stringify([user, untilMs, session, passwords.get(user)])
    return `${user}.${untilMs}.${createHmac("sha256", secret).update(signed).digest("base64url")}`
  }
  return {
    signIn: (user: string, password: string, session: string, nowMs: number) =>
      isSame(password, passwords.get(user) ?? "") && passwords.has(user)
        ? cookieOf(user, nowMs + lifetimeMs, session)
        : undefined,
    userOf: (header: string, nowMs: number) => {
      const { [sessionCookie]: session = "", [signedCookie]: cookie = "" } = Cookies.parseHeader(header)
      const [user = "", until] = cookie.split(".")
      const isCurrent = passwords.has(user) && nowMs < Number(until)
      return isCurrent && isSame(cookie, cookieOf(user, Number(until), session)) ? user : undefined
    }
  }
})

/** Checks the cookies at the start of each call, and counts the call until it ends. */
export const AuthLive = Layer.effect(
  Auth,
  Effect.gen(function*() {
    const { userOf } = yield* sessions
    const clock = yield* Clock.Clock
    const calls = new Map<string, number>()
    const count = (user: string, more: number) => Effect.sync(() => calls.set(user, (calls.get(user) ?? 0) + more))
    return (handler, { headers }) => {
      const user = userOf(headers["cookie"] ?? "", clock.currentTimeMillisUnsafe())
      if (user === undefined) return Effect.fail(new SignedOut())
      if ((calls.get(user) ?? 0) >= callsMax) return Effect.fail(new TooManyCalls())
      const call = Effect.provideService(handler, User, user)
      return Effect.acquireUseRelease(count(user, 1), () => call, () => count(user, -1))
    }
  })
)

/**
 * Refuses the requests of foreign pages. A browser lets any page post a form or open a WebSocket,
 * and may add the user's cookie, so such a page could otherwise bid in the user's name.
 */
export const fromOwnPage = <E, R>(route: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>) =>
  Effect.map(
    Config.origins,
    (origins) => ({ headers }: HttpServerRequest.HttpServerRequest) =>
      origins.includes(headers["origin"] ?? "")
        ? route
        : Effect.succeed(HttpServerResponse.text("This page's address is not in AUCTION_ORIGINS.", { status: 403 }))
  )

const Form = Schema.Struct({ user: Schema.String, password: Schema.String })

export const LoginLive = HttpRouter.use(Effect.fnUntraced(function*(router) {
  const { signIn } = yield* sessions
  const secure = (yield* Config.origins).some((origin) => origin.startsWith("https:"))
  const options = { path: "/", secure, maxAge: lifetimeMs }
  const login = Effect.gen(function*() {
    const { password, user } = yield* HttpServerRequest.schemaBodyUrlParams(Form)
    const session = randomUUID()
    const cookie = signIn(user, password, session, yield* Clock.currentTimeMillis)
    // A page whose first server has died signs in at another one. `fromOwnPage` checks its origin.
    const { origin = "" } = (yield* HttpServerRequest.HttpServerRequest).headers
    const headers = { "access-control-allow-origin": origin, "access-control-allow-credentials": "true" }
    if (cookie === undefined) return HttpServerResponse.empty({ status: 401, headers })
    return HttpServerResponse.empty({ headers }).pipe(
      HttpServerResponse.setCookieUnsafe(signedCookie, cookie, { ...options, httpOnly: true, sameSite: "strict" }),
      HttpServerResponse.setCookieUnsafe(sessionCookie, session, { ...options, sameSite: "lax" })
    )
  })
  yield* router.add("POST", "/login", yield* fromOwnPage(login))
}))
