import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as LogLevel from "../../../src/layers/http/LogLevel.ts"
import * as AccessControl from "../../../src/server/api/AccessControl.ts"
import * as FakeNode from "../fakeNode.ts"
import { send } from "../httpRequests.ts"

const said = Effect.all([Effect.logDebug("debug"), Effect.logInfo("info"), Effect.logError("error")], { discard: true })

describe("the log level", () => {
  it.live("keeps its initial value until a request changes it", () =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      const logger = Logger.make<unknown, void>(({ message }) => void lines.push(String(message)))
      const taken = Effect.andThen(said, Effect.sync(() => lines.splice(0)))
      yield* Effect.gen(function*() {
        const url = yield* FakeNode.serve(FakeNode.make(), LogLevel.layer)
        const put = (body: string) => send(`${url}/v1/log-level`, "PUT", Buffer.from(body))
        assert.deepStrictEqual(yield* taken, ["info", "error"])
        assert.strictEqual((yield* put("debug")).body.toString(), `{"level":"debug"}`)
        assert.deepStrictEqual(yield* taken, ["the log level was changed", "debug", "info", "error"])
        for (const wrong of ["loud", "", "x".repeat(1000)]) assert.strictEqual((yield* put(wrong)).status, 400)
        assert.include(JSON.parse((yield* put("loud")).body.toString()), { _tag: "BadRequest", outcome: "not-applied" })
        assert.strictEqual((yield* send(`${url}/v1/log-level`)).body.toString(), `{"level":"debug"}`)
        yield* put("none")
        lines.length = 0
        assert.deepStrictEqual(yield* taken, [])
      }).pipe(Effect.scoped, Effect.provide(LogLevel.layerLogger(logger, "info")))
    }))

  it("can be changed only by administrators", () => {
    assert.strictEqual(AccessControl.requiredRole("PUT", "/v1/log-level"), "admin")
  })
})
