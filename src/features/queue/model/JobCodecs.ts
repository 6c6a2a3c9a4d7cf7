/**
 * Encodes the commands and subscriptions of queues as extensions of the key-value store's protocol.
 */
import * as Store from "../../../layers/kv/full-path/Messages.ts"
import { type TypeOf, union } from "../../../layers/wire/Encoding.ts"
import { type Codec, type Codecs, protocolOf } from "../../../services/StateMachine.ts"
import { type Delivery, delivery, jobCommand, jobSubscription } from "./JobCommands.ts"

const { extensionKind, messageCodec } = Store

const tagged = union({ Jobs: jobCommand })

export type CommandWithJobs = Store.StoreCommand | TypeOf<typeof tagged>

export const jobCommands: Codec<TypeOf<typeof tagged>> = messageCodec(extensionKind, tagged)

/** The encodings of a worker's subscription, and of its messages. */
export const deliveryRequest: Codec<TypeOf<typeof jobSubscription>> = messageCodec(extensionKind, jobSubscription)
export const deliveries: Codec<Delivery> = messageCodec(extensionKind, delivery)

/** The encodings of the store, with the commands of queues. */
export const codecs: Codecs<CommandWithJobs, Store.StoreResult, Store.StoreQuery, Store.StoreAnswer> = {
  ...Store.codecs,
  command: {
    encode: (command) => command._tag === "Jobs" ? jobCommands.encode(command) : Store.codecs.command.encode(command),
    decode: (bytes) => (bytes[0] === extensionKind ? jobCommands : Store.codecs.command).decode(bytes)
  }
}

export const protocol = protocolOf(codecs)
