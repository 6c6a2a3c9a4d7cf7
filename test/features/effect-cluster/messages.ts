/**
 * Messages as Effect Cluster passes them to its storage, for tests.
 */
import type * as Envelope from "effect/cluster/Envelope"
import type * as Reply from "effect/cluster/Reply"

/** Ids rise, as those of real messages do. */
let last = 1000
export const nextId = (): string => String(++last)

const address = (entityId: string, shard = 1): Envelope.PartialRequestEncoded["address"] => ({
  shardId: { group: "default", id: shard },
  entityType: "Counter",
  entityId
})

export const request = (entityId = "a", shard = 1): Envelope.PartialRequestEncoded => ({
  _tag: "Request",
  requestId: nextId(),
  address: address(entityId, shard),
  tag: "Add",
  payload: { amount: 1 },
  headers: {}
})

export const keyOf = ({ address, tag }: Envelope.PartialRequestEncoded, id: string): string =>
  `${address.entityType}/${address.entityId}/${tag}/${id}`

export const exit = ({ requestId }: Envelope.PartialRequestEncoded, value: unknown = 1): Reply.WithExitEncoded => ({
  _tag: "WithExit",
  requestId,
  id: nextId(),
  exit: { _tag: "Success", value }
})

export const chunk = ({ requestId }: Envelope.PartialRequestEncoded, sequence: number): Reply.ChunkEncoded => ({
  _tag: "Chunk",
  requestId,
  id: nextId(),
  sequence,
  values: [sequence]
})

export const acknowledge = (
  { address, requestId }: Envelope.PartialRequestEncoded,
  { id: replyId }: Reply.ChunkEncoded
): Envelope.AckChunkEncoded => ({ _tag: "AckChunk", id: nextId(), address, requestId, replyId })

export const interrupt = ({ address, requestId }: Envelope.PartialRequestEncoded): Envelope.InterruptEncoded => ({
  _tag: "Interrupt",
  id: nextId(),
  address,
  requestId
})
