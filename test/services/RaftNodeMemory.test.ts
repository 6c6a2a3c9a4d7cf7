import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Log } from "../../src/domain/Log.ts"
import { step } from "../../src/domain/Step.ts"
import * as Server from "../../src/server/Server.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { Core } from "../../src/services/RaftNode.ts"
import { heldMemory } from "../heldMemory.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { single, Total } from "../server/singleServer.ts"

it.live("a server doesn't keep the log of its start in memory, which may take a fifth of its heap", () =>
  Effect.gen(function*() {
    let first: WeakRef<Log> | undefined
    const watched: typeof step = (state, event, nowMs) => {
      first ??= new WeakRef(state.log)
      return step(state, event, nowMs)
    }
    const use = Effect.gen(function*() {
      const total = Total.on(yield* RaftClient)
      for (const add of [1, 2, 3]) yield* total.propose(add)
      heldMemory()
      assert.isTrue(first !== undefined && first.deref() === undefined)
    })
    const server = Server.layer({ ...yield* single, stateMachine: Total })
    yield* quietly(Effect.provideService(Effect.provide(use, server), Core, watched))
  }))
