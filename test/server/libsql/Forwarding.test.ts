import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Headers from "effect/http/Headers"
import * as TestClock from "effect/testing/TestClock"
import { IncomingMessage } from "node:http"
import { Socket } from "node:net"
import type { MemberRequests } from "../../../src/layers/http/MemberRequests.ts"
import { passOn } from "../../../src/server/libsql/Forwarding.ts"
import { silenceMs } from "../../../src/server/libsql/Limits.ts"

it.effect("a request that was passed on waits for a busy server, but not for a silent one", () =>
  Effect.gen(function*() {
    let isSilent = false
    const send: MemberRequests["send"] = ({ path }) =>
      path === "/v1/sql/shop/v2" && !isSilent ? Effect.succeed(new IncomingMessage(new Socket())) : Effect.never
    const request = { url: "/v1/sql/shop/v2/pipeline", headers: Headers.empty }
    const passed = yield* Effect.forkChild(Effect.flip(passOn({ send }, "n2", "http://n2", request, new Uint8Array())))
    yield* TestClock.adjust(4 * silenceMs)
    assert.isUndefined(passed.pollUnsafe())
    isSilent = true
    yield* TestClock.adjust(silenceMs)
    assert.strictEqual((yield* Fiber.join(passed)).code, "OUTCOME_UNKNOWN")
  }))
