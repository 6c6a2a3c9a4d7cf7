/** Sends requests to a store as servers do for a limited token. */
import * as Effect from "effect/Effect"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import { scopedRequest, type StoreCommand, type StoreQuery } from "../../../../src/layers/kv/full-path/Messages.ts"
import { bytes, type make } from "../store/coordinated.ts"

export const scoped = (
  { target }: ReturnType<typeof make>,
  owner: string,
  prefixes: ReadonlyArray<string>,
  leases: ReadonlyArray<number> = []
) => {
  const wrap = (request: Uint8Array) => scopedRequest.encode({ owner, prefixes: prefixes.map(bytes), leases, request })
  const wrapping = {
    propose: (command: Uint8Array) => target.propose(wrap(command)),
    read: (query: Uint8Array) => target.read(wrap(query))
  }
  const store = Protocol.store.on(wrapping)
  return {
    ...wrapping,
    wrap,
    old: Protocol.wire.on(wrapping),
    execute: (command: StoreCommand) => Effect.orDie(store.propose(command)),
    ask: (query: StoreQuery) => Effect.orDie(store.read(query))
  }
}
