/** Everything that the diagram draws, with its place on the vertical axis. */
import { type Filter, listCalls } from "./Filter.ts"
import { type Layout, layOut, listStretches, type Span, Spans, type Stretch } from "./Layout.ts"
import type { Run } from "./Run.ts"

export interface Scene {
  readonly run: Run
  readonly layout: Layout
  /** The servers that are shown. Each is drawn as a vertical line, its *lane*. */
  readonly nodes: ReadonlyArray<number>
  readonly stretches: ReadonlyMap<number, ReadonlyArray<Stretch>>
  readonly messages: Spans
  readonly calls: Spans
  /** The column in which each client call is drawn, so that concurrent calls stand side by side. */
  readonly columns: ReadonlyMap<number, number>
  readonly columnCount: number
  readonly faults: ReadonlyArray<Span>
}

/** The part of the diagram that is visible. */
export interface Window {
  readonly top: number
  readonly height: number
}

/** The most columns for concurrent calls. Further calls share the last one. */
const columnsMax = 10

const placeMessages = ({ recording }: Run, { heightAt, heightOf, shown }: Layout, filter: Filter): Spans => {
  const isShown = new Set(shown)
  const { hasHeartbeats, hiddenKinds, hiddenNodes, only } = filter
  return new Spans(recording.messages.flatMap((message, index) => {
    const { endMs, from, isHeartbeat, receivedBy, sentBy, sentMs, to } = message
    const sends = isShown.has(sentBy ?? -1)
    const receives = isShown.has(receivedBy ?? -1)
    if (hiddenNodes.has(from) || hiddenNodes.has(to) || hiddenKinds.has("Message")) return []
    if (only === undefined ? !sends && !receives : !(sends && receives)) return []
    if (isHeartbeat && !hasHeartbeats && !receives) return []
    const top = sentBy === null ? heightAt(sentMs) : heightOf(sentBy)
    return [{ index, top, bottom: Math.max(top + 4, receivedBy === null ? heightAt(endMs) : heightOf(receivedBy)) }]
  }))
}

const placeCalls = (
  run: Run,
  { heightAt }: Layout,
  filter: Filter
): Pick<Scene, "calls" | "columns" | "columnCount"> => {
  const { calls, endMs } = run.recording
  const columns = new Map<number, number>()
  const ends: Array<number> = []
  const spans = listCalls(run, filter).map((index) => ({
    index,
    top: heightAt(calls[index]?.fromMs ?? 0),
    bottom: heightAt(calls[index]?.toMs ?? endMs)
  })).toSorted((a, b) => a.top - b.top)
  for (const { bottom, index, top } of spans) {
    const free = ends.findIndex((end) => end + 3 < top)
    const column = free >= 0 ? free : Math.min(ends.length, columnsMax - 1)
    ends[column] = Math.max(ends[column] ?? 0, bottom, top + 4)
    columns.set(index, column)
  }
  return { calls: new Spans(spans), columns, columnCount: ends.length }
}

export const makeScene = (run: Run, filter: Filter): Scene => {
  const layout = layOut(run, filter)
  const nodes = [...run.recording.nodes.keys()].filter((node) => !filter.hiddenNodes.has(node))
  const faults = run.recording.faults.map(({ fromMs, toMs }, index) => ({
    index,
    top: layout.heightAt(fromMs),
    bottom: layout.heightAt(toMs)
  }))
  return {
    run,
    layout,
    nodes,
    faults,
    stretches: new Map(nodes.map((node) => [node, listStretches(run, layout, node)])),
    messages: placeMessages(run, layout, filter),
    ...placeCalls(run, layout, filter)
  }
}
