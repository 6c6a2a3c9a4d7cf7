import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import * as Objects from "../../../../src/features/archive/Objects.ts"
import * as ArchiveMemory from "../../../../src/features/archive/places/ArchiveMemory.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import * as Archived from "../../../simulation/archivedCluster.ts"

it.effect(
  "a locked archive has no failures or repeated uploads, and shrinks once it is unlocked",
  () =>
    Effect.gen(function*() {
      const memory = ArchiveMemory.make()
      const written: Array<string> = []
      const refused = new Set<string>()
      let isLocked = true
      const refuse = (name: string) =>
        Effect.andThen(Effect.sync(() => refused.add(name)), Effect.fail(Objects.failed("locked")))
      const archive: Archived.Memory = {
        ...memory,
        put: (name, ...rest) => Effect.tap(memory.put(name, ...rest), () => Effect.sync(() => written.push(name))),
        remove: (name) => isLocked ? refuse(name) : memory.remove(name)
      }
      const options = { size: 1, seed: 1, skipIdleTime: true, archive, keepMs: 120_000 }
      const { cluster, kill, restart, status } = yield* Archived.start(options)
      const store = KeyValueClient.make(cluster.client)
      const write = Effect.fnUntraced(function*(bytes: number, pauseMs: number) {
        const { revision } = yield* TestCluster.whileTimePasses(store.put("k", "x".repeat(bytes)))
        yield* TestClock.adjust(pauseMs)
        assert.deepInclude(status("n1"), { index: revision, failures: 0 })
      })
      // The large log begins a merge of the small ones.
      for (const bytes of [1, 1, 1, 1, 400_000, 1]) yield* write(bytes, 2000)
      yield* Effect.andThen(kill("n1"), restart("n1"))
      for (let i = 0; i < 6; i++) yield* write(1, 70_000)
      assert.deepStrictEqual(written, [...new Set(written)])
      assert.includeMembers([...refused].map((name) => name.split("/")[1]), ["log", "base"])
      isLocked = false
      for (let i = 0; i < 6; i++) yield* write(1, 70_000)
      assert.isEmpty([...refused].filter((name) => memory.objects.has(name)))
    }).pipe(Effect.provideService(References.MinimumLogLevel, "None")),
  { tags: "slow" }
)
