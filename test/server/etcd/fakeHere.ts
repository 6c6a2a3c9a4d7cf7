/** A fake server for the modules that admit callers. */
import * as Effect from "effect/Effect"
import type { Tokens } from "../../../src/layers/http/Tokens.ts"
import type { Here } from "../../../src/server/etcd/Call.ts"
import * as LocalState from "../../../src/server/etcd/LocalState.ts"
import * as WaitingCalls from "../../../src/server/etcd/WaitingCalls.ts"
import type { FakeNode } from "../../layers/fakeNode.ts"

export const make = ({ service }: Pick<FakeNode, "service">, tokens?: Tokens): Here => ({
  node: service,
  urlOf: () => undefined,
  url: undefined,
  tokens,
  told: () => 0,
  caughtUp: Effect.void,
  catchUp: LocalState.catchUp(service),
  described: LocalState.describe(service),
  places: WaitingCalls.make(),
  header: (revision) => ({ clusterId: 1n, memberId: 2n, revision: BigInt(revision), raftTerm: 3n })
})
