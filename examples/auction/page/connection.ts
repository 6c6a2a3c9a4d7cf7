/** Keeps the page connected, also when its server dies. */
import { Cause, Effect, Layer, Predicate, Schedule, Schema } from "effect"
import { RpcClient, RpcSerialization } from "effect/rpc"
import { Socket } from "effect/socket"
import { MachineError } from "titan-raft/Machine"
import { element } from "./view.ts"

/** The address of the latest connection. The server that has sent the page may be dead by now. */
export let server = location.origin

/**
 * Each connection goes to the next address. In production there is only the load balancer's. In
 * development there is one for each server, and the cookie goes to all ports of its host.
 */
const SocketLive = Layer.unwrap(Effect.promise(async () => {
  const origins: Array<string> = await (await fetch("/origins.json")).json()
  if (!origins.includes(location.origin)) {
    element("problem").textContent = "This page's address is not in AUCTION_ORIGINS."
  }
  const all = [...new Set([location.origin, ...origins])].filter((url) => new URL(url).hostname === location.hostname)
  let attempts = 0
  return Socket.layerWebSocket(Effect.sync(() => {
    server = all[attempts++ % all.length] ?? location.origin
    return `${server}/socket`.replace("http", "ws")
  }))
}))

const showOffline = (isOffline: boolean) => Effect.sync(() => void (element("offline").hidden = !isOffline))

const HooksLive = Layer.succeed(RpcClient.ConnectionHooks, {
  onConnect: showOffline(false),
  onDisconnect: showOffline(true)
})

const pauses = Schedule.jittered(Schedule.spaced("1 second"))

export const ConnectionLive = Layer.effect(RpcClient.Protocol, RpcClient.makeProtocolSocket({ retryPolicy: pauses }))
  .pipe(
    Layer.provide([SocketLive, HooksLive, RpcSerialization.layerJson]),
    Layer.provide(Socket.layerWebSocketConstructorGlobal)
  )

const isUnanswered = (error: unknown): boolean =>
  Predicate.isTagged(error, "RpcClientError") ||
  (Schema.is(MachineError)(error) && (error.outcome === "unknown" || error.reason === "NoLeader"))

/**
 * Repeats a call until it has an answer. A command needs a key for that, because its first attempt
 * may have been applied. A server that stops interrupts its calls, so that counts as no answer.
 */
export const insist = <A, E>(call: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.sandbox(call).pipe(
    Effect.retry({
      schedule: pauses,
      while: (cause) => Cause.hasInterrupts(cause) || isUnanswered(Cause.squash(cause))
    }),
    Effect.catch(Effect.failCause)
  )
