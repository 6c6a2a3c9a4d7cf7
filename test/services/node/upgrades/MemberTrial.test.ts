import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { CopyWork } from "../../../../src/services/node/memory/CopyWork.ts"
import { MemberTrial } from "../../../../src/services/node/upgrades/MemberTrial.ts"
import type { TrialNote } from "../../../../src/services/node/upgrades/TrialNotes.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import { chainOf, commandOf, commandSchemaOf } from "../../machine/typed/versions.ts"

it.effect.each(["before", "after"])(
  "a member converts the state of a snapshot that arrives just %s the question, not the dropped state",
  (order) =>
    Effect.gen(function*() {
      const machine = yield* StateMachine.StateMachine
      const { onTitanLevel, stateInHeap, versions = assert.fail("no versions") } = machine.nodeHooks ?? {}
      onTitanLevel?.(firstLevel.machineVersions, 0)
      const command = StateMachine.codec(commandSchemaOf(1)).encode(commandOf(1, 7))
      yield* machine.apply([{ index: 1, term: 1, command }])
      const ofLeader = yield* versions.tryNext
      const content = yield* Stream.mkUint8Array(yield* machine.snapshot)
      const state = { term: 1, lastApplied: 1, snapshot: { last: { index: 0 } } }
      const answers: Array<unknown> = []
      const member: MemberTrial = new MemberTrial(versions, {
        fork: Effect.runForkWith(yield* Effect.context()),
        send: (_: string, note: TrialNote) => answers.push(note._tag === "Answered" && note.answer),
        copyWork: new CopyWork(undefined),
        state: () => state,
        now: () => 0,
        offer: () => member.observe(state as never)
      } as never)
      const receive = (): void => {
        state.snapshot.last.index = 9
        stateInHeap?.drop?.()
      }
      if (order === "before") receive()
      const question = { machine: "", term: 1, beganMs: 0, version: 2, index: 1, patienceMs: 10_000 }
      member.onQuestion("n1", { _tag: "Question", step: "Try", ...question })
      if (order === "after") receive()
      yield* TestClock.adjust("1 second")
      yield* machine.restore(Stream.succeed(content))
      state.lastApplied = 9
      member.observe(state as never)
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(answers, [ofLeader])
    }).pipe(Effect.provide(chainOf(1, 2).layer))
)
