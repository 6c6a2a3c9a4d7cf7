import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import { mkdirSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Security from "../../../src/server/security/Security.ts"
import * as ClusterSettings from "../../../src/server/settings/ClusterSettings.ts"
import { directory } from "../../cli/titan.ts"
import { type Line, withLog } from "../../layers/peerNode.ts"

const peers = ["n1=http://127.0.0.1:7101"]
const cluster = ClusterSettings.parse({ id: "n1", listen: undefined, peers, cluster: "titan", join: [], isTls: false })

const untilReloaded = (lines: Queue.Dequeue<Line>): Effect.Effect<Line> =>
  Effect.repeat(Queue.take(lines), { until: ({ text }) => /cannot reload|were read again/.test(text) })

describe("the tokens of a running server", () => {
  it.effect.each(
    [
      ["deleted", (path: string) => rmSync(path)],
      ["emptied", (path: string) => writeFileSync(path, "")],
      ["unreadable", (path: string) => {
        rmSync(path)
        mkdirSync(path)
      }]
    ] as const
  )(
    "are revoked while their file stays %s, but not while it is replaced",
    ([, spoil]) =>
      withLog((lines) =>
        Effect.gen(function*() {
          const path = join(yield* directory, "tokens")
          const shop = Tokens.create("shop", "write")
          const mend = (): void => {
            rmSync(path, { force: true, recursive: true })
            writeFileSync(path, `${shop.line}\n`, { mode: 0o600 })
          }
          mend()
          assert("value" in cluster)
          const { follow, tokens } = yield* Security.open(cluster.value, { tokens: path })
          yield* Effect.forkScoped(follow, { startImmediately: true })
          const grant = () => tokens?.grantOf(`Bearer ${shop.token}`)
          const before = grant()
          // The server reads real files between two steps of the clock.
          const step = Effect.andThen(TestClock.withLive(Effect.sleep(5)), TestClock.adjust(500))
          const reloaded = Effect.raceFirst(
            untilReloaded(lines),
            Effect.forever(step)
          )

          spoil(path)
          process.emit("SIGHUP", "SIGHUP")
          yield* Effect.repeat(step, { times: 3 })
          mend()
          yield* reloaded
          assert.isFalse(before?.isRevoked())

          spoil(path)
          yield* reloaded
          assert.isTrue(before?.isRevoked())
          assert.isUndefined(grant())

          mend()
          yield* Effect.repeat(reloaded, { until: () => grant() !== undefined })
        })
      )
  )
})
