/** A picture of who led when, and of servers that were down, with the events below. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import type { ClusterEvent, ClusterView } from "../../../server/ui/Protocol.ts"
import { type Line, tell } from "./ElectionStory.ts"
import { findGaps, findOutages, findReigns } from "./History.ts"
import { Lane } from "./Lane.tsx"

const minuteMs = 60_000
const lengths = [1, 5, 15]

/**
 * Returns the timeline's default length in minutes: the shortest of `lengths` that shows the latest
 * election or outage with some time before it, or else the longest.
 */
const fittingLength = (events: ReadonlyArray<ClusterEvent>, nowMs: number): number => {
  const changedMs = events.findLast(({ kind }) => kind === "Leader" || kind === "Unreachable")?.timeMs ?? -Infinity
  return lengths.find((minutes) => nowMs - changedMs < .8 * minutes * minuteMs) ?? 15
}

const clock = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit" })

const shownMax = 8

const Events = ({ lines }: { readonly lines: ReadonlyArray<Line> }): VNode => {
  const [areAllShown, showAll] = useState(false)
  return (
    <>
      <ol class="events">
        {(areAllShown ? lines : lines.slice(0, shownMax)).map(({ id, kind, text, timeMs, why }) => (
          <li key={id} class={kind}>
            <time dateTime={new Date(timeMs).toISOString()}>{clock.format(timeMs)}</time>
            <div>
              <span>{text}</span>
              {why !== undefined && <p class="muted">{why}</p>}
            </div>
          </li>
        ))}
      </ol>
      {lines.length > shownMax && (
        <button onClick={() => showAll(!areAllShown)}>
          {areAllShown ? "Show fewer" : `Show all ${lines.length} events`}
        </button>
      )}
    </>
  )
}

const Key = (): VNode => (
  <ul class="legend short">
    <li>
      <span class="key reign" aria-hidden="true" /> leads; each color is a term
    </li>
    <li>
      <span class="key outage" aria-hidden="true" /> no answer
    </li>
    <li>
      <span class="key gap" aria-hidden="true" /> nobody led
    </li>
    <li>
      <span class="key mark started" aria-hidden="true" /> started
    </li>
    <li>
      <span class="key mark snapshot" aria-hidden="true" /> snapshot
    </li>
    <li>
      <span class="key mark members" aria-hidden="true" /> members changed
    </li>
  </ul>
)

export const Timeline = ({ events, view }: {
  readonly events: ReadonlyArray<ClusterEvent>
  readonly view: ClusterView
}): VNode => {
  const [chosen, choose] = useState<number>()
  const length = chosen ?? fittingLength(events, view.timeMs)
  const axis = { fromMs: view.timeMs - length * minuteMs, toMs: view.timeMs }
  const reigns = findReigns(events, view)
  const history = { events, reigns, outages: findOutages(events, view), gaps: findGaps(reigns, view) }
  const lines = tell(events, view)
  return (
    <section class="panel" aria-labelledby="timeline-title">
      <div class="title">
        <h2 id="timeline-title">Who led when</h2>
        <div role="group" aria-label="Length of the timeline" class="choice">
          {lengths.map((minutes) => (
            <button
              key={minutes}
              aria-pressed={minutes === length}
              onClick={() => choose(minutes)}
            >
              {minutes} min
            </button>
          ))}
        </div>
      </div>
      <div class="timeline" aria-hidden="true">
        {view.servers.map(({ id }) => <Lane key={id} id={id} axis={axis} history={history} />)}
        <div class="lane times">
          <span />
          <div>
            <span>{length} min ago</span>
            <span>now</span>
          </div>
        </div>
      </div>
      <Key />
      {lines.length === 0
        ? (
          <p class="muted">
            Nothing has happened in the last 15 minutes: no elections, restarts or changes of members.
          </p>
        )
        : <Events lines={lines} />}
    </section>
  )
}
