/**
 * Follows an operator who drops a machine, on a server with tokens.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Redacted from "effect/Redacted"
import * as TestClock from "effect/testing/TestClock"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { awaitSnapshots } from "../../../src/cli/machine/Drop.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Server from "../../../src/server/Server.ts"
import { single } from "../../server/singleServer.ts"
import { Counter } from "../../services/named-machines/deployments.ts"
import { TillLive } from "../../services/procedures/till.ts"
import * as Titan from "../titan.ts"

const admin = Tokens.create("operator", "admin")
const writer = Tokens.create("writer", "write")

it.live("only an administrator drops a machine, with --yes or over HTTP", () =>
  Effect.gen(function*() {
    const server = yield* single
    const tokens = join(yield* Titan.directory, "tokens")
    writeFileSync(tokens, `${admin.line}\n${writer.line}\n`, { mode: 0o600 })
    const machines = { till: TillLive, promos: Counter }
    yield* Layer.build(Server.layer({ ...server, tokens, token: Redacted.make(writer.token), machines }))
    const url = server.peers.n1
    const titan = (line: string, { token } = admin) =>
      Titan.runHere(line.split(" "), { TITAN_ENDPOINTS: url, TITAN_TOKEN: token, TITAN_TIMEOUT_MS: "30000" })
    const remove = (name: string, { token } = admin) =>
      Effect.promise(async () => {
        const headers = { authorization: `Bearer ${token}` }
        const response = await fetch(`${url}/v1/machines/${name}`, { method: "DELETE", headers })
        return `${response.status} ${await response.text()}`
      })

    assert.strictEqual((yield* titan("machine call till Total")).code, 0)
    assert.strictEqual((yield* titan("machine drop till")).code, 2)
    assert.include((yield* titan("machine drop till --yes", writer)).stderr, "admin")
    assert.match(yield* remove("till", writer), /^403/)
    assert.strictEqual((yield* titan("machine drop til --yes")).code, 3)
    assert.match(yield* remove("til"), /^400 .*it has promos, till/)
    assert.strictEqual((yield* titan("machine call till Total")).code, 0)

    const { code, stdout } = yield* titan("machine drop till --yes --json")
    assert.strictEqual(code, 0)
    const { revision } = JSON.parse(stdout) as { readonly revision: number }
    assert.strictEqual(yield* remove("till"), `200 {"revision":${revision}}`)
    assert.include((yield* titan("machine call till Total")).stderr, `till was dropped at revision ${revision}`)
    assert.notInclude((yield* titan("machine list")).stdout, "till")
    assert.match(yield* remove("promos"), /^200/)
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

it.effect("a drop waits beyond its timeout for a server that writes a snapshot, but not for one that is down", () =>
  Effect.gen(function*() {
    const slow = Effect.map(Clock.currentTimeMillis, (nowMs) => [{ id: "n1", snapshotIndex: nowMs < 20_000 ? 1 : 9 }])
    const waiting = yield* Effect.forkChild(awaitSnapshots(["n1", "n2"], slow, 9, 5000))
    yield* TestClock.adjust("21 seconds")
    assert.deepStrictEqual(yield* Fiber.join(waiting), ["n2"])
  }))
