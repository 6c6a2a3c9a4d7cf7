/**
 * Measures servers from this machine: the offsets of their clocks, and the delays of their event
 * loops.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as NodeHttpClient from "../../layers/http/platform/NodeHttpClient.ts"
import { exposesToken } from "../../layers/http/RequestUrl.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import * as Client from "../Client.ts"
import * as Credentials from "../settings/Credentials.ts"
import type { ClockOffset } from "./Verdict.ts"

/** The number of samples. The one with the shortest round trip is the most exact. */
const questions = 5

export interface Place {
  readonly id: string
  readonly url: string
}

/**
 * Estimates the clock offset like NTP: the server read its clock halfway between request and
 * response, plus or minus half the round trip.
 */
const ask = (id: string) =>
  Effect.gen(function*() {
    const client = yield* RaftClient
    const askedMs = yield* Clock.currentTimeMillis
    const [answer] = yield* client.status
    const answeredMs = yield* Clock.currentTimeMillis
    const timeMs = answer?._tag === "Up" ? answer.status.timeMs : undefined
    if (timeMs === undefined) return []
    const offset: ClockOffset = {
      id,
      aheadMs: timeMs - (askedMs + answeredMs) / 2,
      // Adds 1 ms because both clocks are read in whole milliseconds.
      errorMs: (answeredMs - askedMs) / 2 + 1
    }
    return [offset]
  })

/**
 * Takes as many samples as the time limit allows. Returns `undefined` if the server doesn't report
 * its time.
 */
export const clockOffset = Effect.fnUntraced(function*(flags: Client.Flags, { id, url }: Place) {
  const samples: Array<ClockOffset> = []
  const sample = Effect.map(ask(id), (found) => samples.push(...found))
  const asking = Client.atMembers(flags, [url], Effect.replicateEffect(sample, questions))
  yield* Effect.timeoutOption(asking, flags.timeoutMs)
  return samples.toSorted((a, b) => a.errorMs - b.errorMs)[0]
})

/**
 * Finds the value of a metric in Prometheus' text format. Example: `metricIn(text,
 * 'titan_event_loop_delay_seconds{quantile="0.99"}')`.
 */
export const metricIn = (text: string, name: string): number | undefined => {
  const line = text.split("\n").find((one) => one.startsWith(`${name} `))
  const value = line === undefined ? Number.NaN : Number(line.slice(name.length + 1).split(" ", 1)[0])
  return Number.isFinite(value) ? value : undefined
}

/**
 * Returns the recent 99th percentile of the server's event loop delay, in milliseconds, or
 * `undefined` if it isn't available.
 */
export const loopDelayMs = (flags: Client.Flags, { url }: Place) =>
  Effect.gen(function*() {
    if (exposesToken(Client.namedEndpoints(flags), url)) return undefined
    const { tls, token } = yield* Credentials.read(flags)
    const client = yield* NodeHttpClient.make(tls?.ca === undefined ? {} : { ca: tls.ca })
    const request = HttpClientRequest.get(`${url}/metrics`)
    const response = yield* client.execute(
      token === undefined ? request : HttpClientRequest.bearerToken(request, token)
    )
    const seconds = metricIn(yield* response.text, "titan_event_loop_delay_seconds{quantile=\"0.99\"}")
    return seconds === undefined ? undefined : seconds * 1000
  }).pipe(
    Effect.scoped,
    Effect.timeout(flags.timeoutMs),
    // A missing measurement is left out, because another check reports servers that don't answer.
    Effect.orElseSucceed(() => undefined)
  )
