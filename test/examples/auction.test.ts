/**
 * Runs a copy of `examples/auction` outside the repository, and checks its login.
 *
 * @module-tag long/tools
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createHmac } from "node:crypto"
import { once } from "node:events"
import { WebSocket } from "ws"
import * as Servers from "./auctionServers.ts"

const secret = "this-secret-is-only-for-development"
const ada = { user: "ada", password: "password-of-ada" }

const signIn = (url: string, form: Record<string, string>, origin: string = url) =>
  fetch(`${url}/login`, { method: "POST", redirect: "manual", headers: { origin }, body: new URLSearchParams(form) })

const request = (tag: string, payload: unknown, id: number = 1) =>
  JSON.stringify({ _tag: "Request", id: String(id), tag, payload, headers: [] })

/** Sends one request over a new WebSocket, and returns the reply, or why there is none. */
const call = async (url: string, cookie: string, tag: string, payload: unknown = null, origin: string = url) => {
  const socket = new WebSocket(`${url}/socket`, { headers: { cookie, origin } })
  socket.on("open", () => socket.send(request(tag, payload)))
  const [reply] = await Promise.race([once(socket, "message"), once(socket, "close")]).catch((error) => [error])
  socket.terminate()
  return String(reply)
}

const cookieUntil = (untilMs: number, key: string = secret, { password, user }: Partial<typeof ada> = ada) =>
  `auction-session=id; auction=${user}.${untilMs}.${
    createHmac("sha256", key).update(JSON.stringify([user, untilMs, "id", password])).digest("base64url")
  }`

it.live("a copy of the auction has no type errors", () =>
  Effect.flatMap(Servers.copy, (folder) => Servers.npmRun(folder, "types")))

it.live("the auction lets in only its users, from its own page", () =>
  Effect.gen(function*() {
    const folder = yield* Servers.copy
    const servers = yield* Servers.make(1, folder)
    const [url] = servers.urls
    const foreign = "http://127.0.0.1:1"
    const cookie = yield* Effect.promise(async () => {
      for (const form of [{ ...ada, password: "wrong" }, { user: "nobody", password: "" }]) {
        assert.isNull((await signIn(url, form)).headers.get("set-cookie"))
      }
      assert.strictEqual((await signIn(url, ada, foreign)).status, 403)
      const huge = await signIn(url, { ...ada, more: "x".repeat(20_000) }).then(({ status }) => status, () => "closed")
      assert.oneOf(huge, [400, 413, "closed"])
      const [signed = "", session = ""] = (await signIn(url, ada)).headers.getSetCookie()
      assert.match(signed, /^auction=ada\..*; HttpOnly; SameSite=Strict$/)
      const cookie = [signed, session].map((header) => header.split(";")[0]).join("; ")
      for (const rest of ["", "; auction-session=another"]) {
        assert.include(await call(url, signed.split(";")[0] + rest, "Me"), "SignedOut")
      }

      const later = Date.now() + 600_000
      for (const good of [cookie, cookieUntil(later)]) assert.include(await call(url, good, "Me"), `"value":"ada"`)
      const ofNobody = cookieUntil(later, secret, { user: "nobody" })
      for (
        const bad of ["", cookie.replace("=ada.", "=bob."), cookieUntil(1), cookieUntil(later, "another"), ofNobody]
      ) {
        assert.include(await call(url, bad, "Me"), "SignedOut")
      }
      assert.include(await call(url, cookie, "Me", null, foreign), "403")
      assert.strictEqual(await call(url, cookie, "Me", "x".repeat(20_000)), "1009")

      for (const title of ["  ", "\u200b"]) {
        assert.include(await call(url, cookie, "Open", { key: "0", title, cents: 1, minutes: 5 }), "Failure")
      }

      // A request that names another user still counts as the cookie's.
      await call(url, cookie, "Open", { user: "bob", key: "1", title: "A lamp", cents: 1, minutes: 5 })
      assert.include(await call(url, cookie, "WatchLot", { lot: 1 }), `"seller":"ada"`)
      assert.include(await call(url, cookie, "Close", { lot: 1 }), "Unknown request tag")

      const socket = new WebSocket(`${url}/socket`, { headers: { cookie, origin: url } })
      await once(socket, "open")
      for (let id = 0; id < 100; id++) {
        const answer = once(socket, "message")
        socket.send(request("WatchLot", { lot: 1 }, id))
        await answer
      }
      assert.include(await call(url, cookie, "Me"), "TooManyCalls")
      socket.terminate()
      while ((await call(url, cookie, "Me")).includes("TooManyCalls"));
      return cookie
    })

    const origin = "https://auction.example.com"
    yield* servers.stop(0, "SIGTERM")
    yield* servers.start(0, folder, { AUCTION_USERS: "ada=a-new-password", AUCTION_ORIGINS: origin })
    yield* Effect.promise(async () => {
      assert.include(await call(url, cookie, "Me", null, origin), "SignedOut")
      const { headers } = await signIn(url, { ...ada, password: "a-new-password" }, origin)
      assert.include(headers.get("set-cookie"), "; Secure")
    })
  }))
