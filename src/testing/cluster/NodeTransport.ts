/** Wraps a custom transport of a test node, so that simulated network faults apply to it too. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { NodeId } from "../../domain/NodeId.ts"
import * as TransportMemory from "../../layers/peer/TransportMemory.ts"
import * as OwnLayers from "../../services/adapters/OwnLayers.ts"
import type { Storage } from "../../services/Storage.ts"
import { type Contact, type Inbound, Transport } from "../../services/Transport.ts"

/**
 * Builds the custom transport `own` for node `id`. If `own` doesn't use the simulated `network`,
 * each message that it receives is sent through `network` before it is delivered.
 */
export const layer = (
  id: NodeId,
  network: TransportMemory.Network,
  own: OwnLayers.OwnTransport<unknown, Storage>,
  cluster: OwnLayers.Cluster
): Layer.Layer<Transport, never, Storage> => {
  const withFault = (contact: Contact): Contact => {
    const problem = network.problem(id, contact.id)
    return problem === undefined || contact.problem !== undefined ? contact : { ...contact, problem, reason: problem }
  }
  return Layer.effect(Transport)(Effect.gen(function*() {
    let usesNetwork = false
    const listen: typeof network.listen = (node, deliver) => {
      usesNetwork = true
      return network.listen(node, deliver)
    }
    const standard = TransportMemory.layer({ network: { ...network, listen }, id })
    const built = yield* Effect.orDie(Layer.build(OwnLayers.transport(own(id, standard, cluster))))
    const inner = Context.get(built, Transport)
    const run = Effect.runForkWith(yield* Effect.context<never>())
    return Transport.of({
      ...inner,
      contacts: Effect.map(inner.contacts, (contacts) => contacts.map(withFault)),
      inbound: Effect.fnUntraced(function*(deliver: (event: Inbound) => void) {
        yield* inner.inbound((event) => {
          if (usesNetwork || event._tag !== "Received") deliver(event)
          else run(network.send(event.from, id, event.message))
        })
        if (usesNetwork) return
        yield* Effect.acquireRelease(Effect.sync(() => network.listen(id, deliver)), (stop) => Effect.sync(stop))
      })
    })
  }))
}
