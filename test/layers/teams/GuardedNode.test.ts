/** The requests that reach a node through the guard of a token. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as GuardedNode from "../../../src/layers/teams/GuardedNode.ts"
import { Forbidden } from "../../../src/services/errors/RaftErrors.ts"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import type { Service } from "../../../src/services/node/NodeService.ts"
import * as FakeNode from "../fakeNode.ts"

const echo = (all: ReadonlyArray<Uint8Array>) => Effect.succeed(all.map((one) => Exit.succeed(one)))

/** A node that answers each request with its bytes. */
const guarded = (holder: GuardedNode.Holder | undefined, machine: Pick<Service, "permit" | "roleFor">) =>
  GuardedNode.make({
    ...FakeNode.make().service,
    read: Effect.succeed,
    readAll: echo,
    proposeAll: (all) => echo(all.map(({ command }) => command)),
    ...machine
  }, () => holder)

const everything = { kind: "everything", name: "", isPrefix: true } as const
const shop = { kind: "prefix", name: "shop/", isPrefix: true } as const
const limited: GuardedNode.Holder = { name: "shop", role: "admin", rights: [{ ...shop, role: "admin" }] }
const requests = (...firstBytes: ReadonlyArray<number>) => firstBytes.map((n) => Uint8Array.of(n))
const asked = (command: Uint8Array) => ({ command, sequenced: undefined })
const needsAll = (needed: Forbidden["needed"]) =>
  new Forbidden({ needed, part: needed === "admin" ? "all data (without --only)" : `all data (the right ${needed}:*)` })

describe("a guarded node", () => {
  it.effect("passes on the permitted requests of a batch, and refuses each of the others", () =>
    Effect.gen(function*() {
      const node = guarded({ name: "a", role: "read" }, { roleFor: (_, [first]) => first === 1 ? "admin" : "read" })
      assert.deepStrictEqual(yield* node.readAll(requests(0, 1, 2)), [
        Exit.succeed(Uint8Array.of(0)),
        Exit.fail(new Forbidden({ needed: "admin" })),
        Exit.succeed(Uint8Array.of(2))
      ])
    }))

  it.effect("fails only the request at which the state machine throws", () =>
    Effect.gen(function*() {
      const defect = new Error("a defect of the machine")
      const node = guarded(
        { name: "a", role: "write" },
        {
          roleFor: (_, [first]) => {
            if (first === 1) throw defect
            return "write"
          }
        }
      )
      assert.deepStrictEqual(yield* node.proposeAll(requests(0, 1, 2).map(asked)), [
        Exit.succeed(Uint8Array.of(0)),
        Exit.die(defect),
        Exit.succeed(Uint8Array.of(2))
      ])
    }))

  it.effect("refuses a limited token if the state machine knows no rights", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* Effect.flip(guarded(limited, {}).read(Uint8Array.of(0))), needsAll("read"))
    }))

  it.effect("sends what the state machine makes of a request, and reports its denial", () =>
    Effect.gen(function*() {
      const [denied = 0] = Reply.denied
      const node = guarded(limited, {
        permit: (_, request) => request[0] === denied ? request : Uint8Array.of(denied + (request[0] ?? 0))
      })
      const refusal = new Forbidden({ needed: "read", part: "a lease of another token" })
      assert.deepStrictEqual(yield* node.readAll(requests(1, 0, denied)), [
        Exit.succeed(Uint8Array.of(denied + 1)),
        Exit.fail(refusal),
        // A user's machine may answer with any bytes.
        Exit.succeed(Reply.denied)
      ])
      assert.deepStrictEqual(yield* Effect.flip(node.read(Uint8Array.of(0))), refusal)
    }))

  it.effect("lets the right read:* read everything, and write nothing beyond the other rights", () =>
    Effect.gen(function*() {
      const node = guarded({ ...limited, rights: [{ ...everything, role: "read" }, { ...shop, role: "write" }] }, {})
      assert.deepStrictEqual(yield* node.read(Uint8Array.of(7)), Uint8Array.of(7))
      assert.deepStrictEqual(yield* node.proposeAll(requests(7).map(asked)), [Exit.fail(needsAll("write"))])
    }))

  it.effect("lets no limited token change the cluster", () =>
    Effect.gen(function*() {
      const node = guarded({ ...limited, rights: [{ ...everything, role: "admin" }] }, {})
      const changes: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
        node.reconfigure([]),
        node.previewReconfigure([]),
        node.transferLeadership(),
        node.takeSnapshot
      ]
      for (const change of changes) assert.deepStrictEqual(yield* Effect.flip(change), needsAll("admin"))
    }))

  it.effect("refuses everything once the token is revoked", () =>
    Effect.gen(function*() {
      const node = guarded(undefined, {})
      const all: ReadonlyArray<Effect.Effect<unknown, { readonly _tag: string }>> = [
        node.read(Uint8Array.of(0)),
        node.openSession,
        node.status
      ]
      for (const one of all) assert.strictEqual((yield* Effect.flip(one))._tag, "Forbidden")
    }))
})
