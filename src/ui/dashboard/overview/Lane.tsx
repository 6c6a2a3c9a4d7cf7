/** One server's row in the timeline "Who led when". */
import type { CSSProperties, VNode } from "preact"
import type { ClusterEvent } from "../../../server/ui/Protocol.ts"
import { type Period, type Reign, type Span, subjectOf } from "./History.ts"
import { tail, termColor } from "./Numbers.ts"

type Axis = Span

const shareOf = ({ fromMs, toMs }: Axis, timeMs: number): number =>
  Math.min(1, Math.max(0, (timeMs - fromMs) / (toMs - fromMs)))

const widthOf = (axis: Axis, { fromMs, toMs }: Span): number => shareOf(axis, toMs) - shareOf(axis, fromMs)

/** The least width of a span that has room for a label, as a fraction of the axis. */
const labelMin = .25

const place = (axis: Axis, span: Span): CSSProperties => ({
  left: `${100 * shareOf(axis, span.fromMs)}%`,
  width: `${100 * widthOf(axis, span)}%`
})

const isVisible = (axis: Axis, { toMs }: Span): boolean => toMs > axis.fromMs

const marks: Partial<Record<ClusterEvent["kind"], string>> = {
  Snapshot: "snapshot",
  Members: "members",
  Started: "started"
}

/**
 * The data for all rows of the timeline. `reigns` are the periods in which a server led, `outages`
 * those in which a server didn't answer, and `gaps` those without a leader.
 */
export interface History {
  readonly events: ReadonlyArray<ClusterEvent>
  readonly reigns: ReadonlyArray<Reign>
  readonly outages: ReadonlyArray<Period>
  readonly gaps: ReadonlyArray<Span>
}

export const Lane = ({ axis, history: { events, gaps, outages, reigns }, id }: {
  readonly id: string
  readonly axis: Axis
  readonly history: History
}): VNode => {
  const isOwn = (period: Period) => period.server === id && isVisible(axis, period)
  const marked = events.filter((event) =>
    marks[event.kind] !== undefined && subjectOf(event) === id && event.timeMs > axis.fromMs
  )
  return (
    <div class="lane">
      <span class="id">{id}</span>
      <div class="track">
        {gaps.filter((gap) => isVisible(axis, gap)).map((gap) => (
          <span key={gap.fromMs} class="gap" style={place(axis, gap)} />
        ))}
        {outages.filter(isOwn).map((outage) => (
          <span key={outage.fromMs} class="outage" style={place(axis, outage)} title={`${id} did not answer`} />
        ))}
        {reigns.filter(isOwn).map((reign) => (
          <span
            key={reign.term}
            class="reign"
            style={{ ...place(axis, reign), background: termColor(reign.term) }}
            title={`${id} led in term ${reign.term}`}
          >
            {widthOf(axis, reign) > labelMin && <span>leads in term {tail(reign.term)}</span>}
          </span>
        ))}
        {marked.map((event) => (
          <span
            key={event.id}
            class={`mark ${marks[event.kind]}`}
            style={{ left: `${100 * shareOf(axis, event.timeMs)}%` }}
            title={event.text}
          />
        ))}
      </div>
    </div>
  )
}
