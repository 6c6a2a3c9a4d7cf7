/**
 * A `Transport` between worker threads. Each server has a `MessagePort` to a hub in the main
 * thread, so that a restarted server needs only one new port.
 */
import { Effect, Layer, Result } from "effect"
import { MessageChannel, type MessagePort } from "node:worker_threads"
import { Codecs, Configuration, Transport } from "titan-raft"

/** `peer` is the receiver on the way to the hub, and the sender on the way from it. */
interface Packet {
  readonly peer: string
  readonly bytes: Uint8Array<ArrayBuffer>
}

/** Forwards the packets of one cluster, and tells its servers which of them are connected. */
export class Hub {
  readonly #ports = new Map<string, MessagePort>()

  /** Returns a port for the server `id`. Transfer it to that server's thread. */
  connect(id: string): MessagePort {
    const { port1: near, port2: far } = new MessageChannel()
    near.on("message", ({ bytes, peer }: Packet) => {
      if (peer !== id) this.#ports.get(peer)?.postMessage({ peer: id, bytes }, [bytes.buffer])
    })
    near.on("close", () => {
      if (this.#ports.get(id) === near) this.#ports.delete(id)
      this.#announce()
    })
    this.#ports.set(id, near)
    this.#announce()
    return far
  }

  #announce(): void {
    for (const port of this.#ports.values()) port.postMessage(new Set(this.#ports.keys()), [])
  }
}

const contact = (id: string, isConnected: boolean): Transport.Contact =>
  isConnected
    ? { id, problem: undefined, reason: undefined, ageMs: 0, roundTripMs: undefined }
    : { id, problem: "Unreachable", reason: "its port is closed", ageMs: undefined, roundTripMs: undefined }

export const make = Effect.fnUntraced(function*(id: string, port: MessagePort) {
  let peers: ReadonlyArray<string> = []
  let connected = new Set<string>()
  let receiver: ((event: Transport.Inbound) => void) | undefined

  yield* Effect.addFinalizer(() => Effect.sync(() => port.close()))
  port.on("message", (packet: Packet | Set<string>) => {
    if (packet instanceof Set) connected = packet
    else {
      const decoded = Codecs.message.decode(packet.bytes)
      if (Result.isSuccess(decoded)) receiver?.({ _tag: "Received", from: packet.peer, message: decoded.success })
    }
  })

  return Transport.Transport.of({
    // Posting the message itself would copy all memory that its entries share with the log.
    send: (peer, message) =>
      Effect.sync(() => {
        const bytes = Codecs.message.encode(message)
        port.postMessage({ peer, bytes }, [bytes.buffer])
      }),
    inbound: (deliver) =>
      Effect.acquireRelease(
        Effect.sync(() => void (receiver = deliver)),
        () =>
          Effect.sync(() => {
            if (receiver === deliver) receiver = undefined
          })
      ),
    reconfigure: (configuration) =>
      Effect.sync(() => {
        peers = Configuration.members(configuration).filter((member) => member !== id)
      }),
    contacts: Effect.sync(() => peers.map((peer) => contact(peer, connected.has(peer))))
  })
})

export const layer = (id: string, port: MessagePort): Layer.Layer<Transport.Transport> =>
  Layer.effect(Transport.Transport, make(id, port))
