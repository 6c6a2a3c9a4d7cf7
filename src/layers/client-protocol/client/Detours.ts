/**
 * Chooses how a client connects to a server: directly if it can, and otherwise by a *detour*
 * through a *gateway*. A gateway is an endpoint that forwards the connection
 * (`ForwardedConnections.ts`). The rest of the client sees the same `Connection` either way, so it
 * routes and retries as always.
 *
 * For a client outside of the servers' network, a member's URL may lead to an unrelated server
 * (`OwnCluster.ts`). If that URL has no TLS, such a client therefore tries the gateway first.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import { type Connect, type Connection, Unreachable } from "../../../services/RaftClient.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import { exposesToken, usesTls } from "../../http/RequestUrl.ts"
import * as Links from "./Links.ts"
import type { OwnCluster } from "./OwnCluster.ts"
import { explainDetour, type Target } from "./ServerConnection.ts"

/**
 * Overrides the gateways, which are normally the client's endpoints. Some CLI commands look up the
 * members and then use the members' URLs as endpoints. They pass the endpoints that the user has
 * given here.
 */
export const Gateways = Context.Reference<ReadonlyArray<string> | undefined>("titan/layers/Gateways", {
  defaultValue: () => undefined
})

/**
 * The longest time for which only the direct connection is tried, before a detour is tried too. A
 * firewall may drop packets silently, so the direct attempt may hang instead of failing.
 */
const headStartMsMax = 250

/** The pause before a client that takes a detour tries the direct way again. */
const directAgainMs = 10_000

export interface Options {
  readonly direct: Links.Links
  readonly gateways: ReadonlyArray<string>
  readonly cluster: Pick<OwnCluster, "findsAlias" | "hasIdentity" | "isGiven" | "isInside" | "known">
  readonly hasToken: boolean
  readonly attemptMs: number
  readonly open: Links.Open<Target>
}

/**
 * Returns a function that opens a connection through a gateway. Successive attempts use different
 * connected gateways, because one of them may be unable to reach the member.
 */
const throughGateway = ({ direct, gateways, open }: Options): Links.Open<string> => {
  const turns = new Map<string, number>()
  return Effect.fnUntraced(function*(url, scope, broken) {
    const others = gateways.filter((one) => one !== url)
    const connected = others.filter((one) => direct.get(one) !== undefined)
    const turn = turns.get(url) ?? 0
    turns.set(url, turn + 1)
    const gateway = connected[turn % connected.length] ??
      (yield* Effect.raceAll(others.map((one) => Effect.as(direct.connect(one), one))))
    const connection = yield* Effect.mapError(
      open({ url, gateway }, scope, broken),
      (error) => explainDetour(gateway, error)
    )
    // A direct connection has opened while the detour was opening. Fail, which closes the detour.
    // It would otherwise stay open on two servers without any use.
    if (direct.get(url) !== undefined) return yield* new Unreachable({ reason: "reached directly meanwhile" })
    return connection
  })
}

/**
 * Chooses the error to report when both the direct connection and the detour have failed. The
 * direct error is reported alone if its `obstacle` says what went wrong at the member. Otherwise
 * both reasons are reported.
 */
const explain = (direct: Unreachable, detour: Unreachable): Unreachable =>
  direct.obstacle === undefined || direct.obstacle === "NotAsked"
    ? new Unreachable({ reason: `${detour.reason}; directly: ${direct.reason}` })
    : direct

/**
 * Tries the direct way after the detour has failed. If that fails too, the error names the detour's
 * reason first, because outside of the servers' network the detour is the expected way.
 */
const afterDetour = (
  detour: Unreachable,
  straight: Effect.Effect<Connection, Unreachable>,
  attemptMs: number
): Effect.Effect<Connection, Unreachable> =>
  straight.pipe(
    Effect.mapError((direct) =>
      direct.obstacle === "Refused"
        ? direct
        : new Unreachable({ ...detour, reason: `${detour.reason}; directly: ${direct.reason}` })
    ),
    // The timeout ends only this wait. The direct connection goes on opening for the next attempt.
    Effect.timeoutOrElse({ duration: attemptMs / 2, orElse: () => Effect.fail(detour) })
  )

/** Returns the direct connection if it opens first. Otherwise returns the detour, or its error. */
const firstOf = (
  straight: Fiber.Fiber<Connection, Unreachable>,
  detour: Effect.Effect<Connection, Unreachable>
): Effect.Effect<Connection, Unreachable> =>
  Effect.raceFirst(Effect.catch(Fiber.join(straight), () => Effect.never), detour)

/**
 * Returns true if the direct connection may be tried before a detour. That includes a URL without
 * TLS when all gateways use TLS. The token isn't exposed in that case, because `direct` refuses
 * such a URL, with an error that tells the user why.
 */
const mayGoStraight = ({ cluster, gateways }: Options, url: string): boolean =>
  cluster.isInside || cluster.isGiven(url) || (usesTls(url) && cluster.hasIdentity) || exposesToken(gateways, url)

/**
 * Connects from outside of the servers' network, where a member's URL may lead to an unrelated
 * server. Takes the detour first. If the detour fails or hangs, also tries the URL directly,
 * provided that this is harmless: the client has no token to leak and can recognize its cluster, or
 * it turns out to be inside the network after all. The URL is also tried if the gateway doesn't
 * support forwarding.
 */
const fromOutside = (
  { attemptMs, cluster, direct, hasToken }: Options,
  url: string,
  detour: Effect.Effect<Connection, Unreachable>
): Effect.Effect<Connection, Unreachable> => {
  const isHarmless = !hasToken && cluster.hasIdentity ? Effect.succeed(true) : cluster.findsAlias
  const straight = direct.connect(url)
  const inTurn = Effect.catch(
    detour,
    Effect.fnUntraced(function*(error) {
      const mayTry = error.obstacle === "Proxy" || (yield* isHarmless)
      return yield* mayTry ? afterDetour(error, straight, attemptMs) : Effect.fail(error)
    })
  )
  // The gateway may hang instead of failing, so also try the direct way after a delay.
  const late = Effect.flatMap(Effect.delay(isHarmless, attemptMs / 2), (mayTry) => mayTry ? straight : Effect.never)
  return Effect.raceFirst(inTurn, Effect.catch(late, () => Effect.never))
}

export const make = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<Connect, never, Scope.Scope> {
  const { attemptMs, cluster, direct, gateways } = options
  const clock = yield* Clock.Clock
  const clientScope = yield* Effect.scope
  const forwarded = yield* Links.make(throughGateway(options))
  /**
   * The servers that the client last reached by a detour, and when it last tried the direct way.
   */
  const detours = new Map<string, number>()

  /** Tries the direct way, and soon also a detour. Takes the first that works. */
  const findWay = Effect.fnUntraced(function*(url: string): Effect.fn.Return<Connection, Unreachable> {
    const straight = yield* Effect.forkIn(connectDirectly(url), clientScope)
    const headStart = Effect.timeoutOption(Fiber.join(straight), Math.min(headStartMsMax, attemptMs / 4))
    // Fail at once if the server has refused this client, because it would refuse a detour too.
    yield* Effect.catchIf(headStart, ({ obstacle }) => obstacle !== "Refused", () => Effect.void)
    const detour = Effect.tap(forwarded.connect(url), () => Effect.sync(() => detours.set(url, monotonicMs(clock))))
    const neither = (error: Unreachable): Effect.Effect<Connection, Unreachable> =>
      cluster.isInside || cluster.isGiven(url)
        ? Effect.mapError(Fiber.join(straight), (own) => cluster.isGiven(url) ? own : explain(own, error))
        : afterDetour(error, Fiber.join(straight), attemptMs)
    return yield* direct.get(url) ?? firstOf(straight, Effect.catch(detour, neither))
  })

  const connectDirectly: Connect = (url) =>
    Effect.tap(direct.connect(url), () => Effect.sync(() => detours.delete(url)))

  /** Takes the known detour at once. If the direct way works again, it serves the next requests. */
  const takeDetour: Connect = Effect.fnUntraced(function*(url) {
    detours.set(url, monotonicMs(clock))
    const straight = yield* Effect.forkIn(connectDirectly(url), clientScope)
    return yield* firstOf(straight, forwarded.connect(url))
  })

  const connect: Connect = (url) => {
    if (gateways.every((one) => one === url)) return direct.connect(url)
    const triedMs = detours.get(url)
    if (triedMs === undefined) return findWay(url)
    const open = forwarded.get(url)
    return open !== undefined && monotonicMs(clock) - triedMs < directAgainMs ? open : takeDetour(url)
  }

  const choose: Connect = (url) =>
    mayGoStraight(options, url) ? connect(url) : forwarded.get(url) ?? fromOutside(options, url, forwarded.connect(url))

  return (url) =>
    direct.get(url) ??
      (forwarded.get(url) !== undefined || cluster.isGiven(url)
        ? choose(url)
        : Effect.flatMap(cluster.known, () => choose(url)))
})
