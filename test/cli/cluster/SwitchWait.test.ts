import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { wait } from "../../../src/cli/cluster/SwitchWait.ts"
import type { ClusterView } from "../../../src/server/ui/Protocol.ts"
import { versionText } from "../../../src/ui/dashboard/state/OwnMachines.ts"
import { down, surveyOf, up, view } from "../../ui/overview/views.ts"

const cluster = (fields: object, third = up("n3")): ClusterView => {
  const machineVersions = [{ machine: "ledger", running: 1, oldest: 1, newest: 2, needed: 1, waitsFor: [], ...fields }]
  return view([up("n1", { machineVersions }), up("n2"), third])
}

const pending = cluster({})
const done = cluster({ running: 2 })

it.effect.each(
  [
    ["ends with the switch", [pending, pending, done], undefined],
    ["ends with code 3 if the switch is called off", [pending, cluster({ failure: "it throws" }), done], 3],
    ["ignores a failure while a release is deployed", [cluster({ failure: "old", waitsFor: ["n3"] }), done], undefined],
    ["outlasts a failure that is retried soon", [cluster({ failure: "slow", retriesSoon: true }), done], undefined],
    ["ends with code 1 if the switch is still pending", [pending], 1],
    ["ends with code 4 if a member may have a further version", [cluster({ running: 2 }, down("n3", 9000))], 4]
  ] as const
)("the wait for a switch %s", ([, views, exitCode]) =>
  Effect.gen(function*() {
    let asked = 0
    const ask = Effect.sync(() => surveyOf(views[Math.min(asked++, views.length - 1)] ?? assert.fail()))
    const waiting = yield* Effect.forkChild(wait(ask, 2000))
    yield* TestClock.adjust(3000)
    assert.strictEqual((yield* Fiber.join(waiting)).error?.exitCode, exitCode)
  }))

it("the dashboard shows a pending switch beside the version", () => {
  const ledger = { machine: "ledger", entries: 0, version: 2 }
  assert.strictEqual(versionText(pending, ledger), "1; the switch to version 2 is pending")
  assert.strictEqual(versionText(done, ledger), "2")
})
