/** Two values side by side, with their differences. */
import type { VNode } from "preact"
import { useMemo } from "preact/hooks"
import { counted } from "../../../services/text/Wording.ts"
import { differences, fold, type Line } from "./Differences.ts"
import { VisibleText } from "./KeyText.tsx"
import { comparable, pairsOf } from "./SideBySide.ts"

/** Longer values are not compared, because that would block the page. */
const comparedBytesMax = 1 << 20

/** The length of text that is shown before and after a difference within a line. */
const contextLength = 200
const differenceLength = 2000

/** Shows `line`, and highlights the part in which it differs from `other`. */
const Changed = ({ line, other }: { readonly line: string; readonly other: string }): VNode => {
  const max = Math.min(line.length, other.length)
  let start = 0
  while (start < max && line[start] === other[start]) start++
  let end = 0
  while (end < max - start && line[line.length - 1 - end] === other[other.length - 1 - end]) end++
  const before = line.slice(0, start)
  const middle = line.slice(start, line.length - end)
  const after = line.slice(line.length - end)
  return (
    <>
      {before.length > contextLength && "…"}
      <VisibleText isValue text={before.slice(-contextLength)} />
      <mark>
        <VisibleText isValue text={middle.slice(0, differenceLength)} />
        {middle.length > differenceLength && "…"}
      </mark>
      <VisibleText isValue text={after.slice(0, contextLength)} />
      {after.length > contextLength && "…"}
    </>
  )
}

const Side = ({ line, other }: { readonly line: Line | undefined; readonly other: Line | undefined }): VNode => {
  if (line === undefined) return <div class="cell none" />
  const isSame = line.kind === "same"
  return (
    <div class={`cell ${line.kind}`}>
      {!isSame && <span class="hidden-label">{line.kind}:</span>}
      {isSame
        ? <VisibleText isValue text={line.text.slice(0, differenceLength)} />
        : <Changed line={line.text} other={other?.text ?? ""} />}
    </div>
  )
}

interface Props {
  readonly before: Uint8Array | undefined
  readonly after: Uint8Array | undefined
  readonly titles: readonly [before: string, after: string]
}

const nothing = new Uint8Array()

export const Comparison = ({ after, before, titles }: Props): VNode => {
  const isLong = Math.max(before?.length ?? 0, after?.length ?? 0) > comparedBytesMax
  const pairs = useMemo(() => {
    if (isLong) return []
    const [left, right] = comparable(before ?? after ?? nothing, after ?? before ?? nothing)
    const all = before === undefined || after === undefined
      ? right.split("\n").map((text): Line => ({ kind: before === undefined ? "added" : "removed", text }))
      : differences(left, right)
    return pairsOf(fold(all))
  }, [before, after])
  if (isLong) return <p class="muted">These values are too long to be compared here. Download them to compare them.</p>
  return (
    <div class="key-comparison mono">
      <div class="pair titles">
        <div>{titles[0]}</div>
        <div>{titles[1]}</div>
      </div>
      {pairs.map((pair, i) =>
        typeof pair === "number"
          ? <div key={i} class="omitted muted">{counted(pair, "equal line")}</div>
          : (
            <div key={i} class={`pair ${pair.before === pair.after ? "equal" : ""}`}>
              <Side line={pair.before} other={pair.after} />
              <Side line={pair.after} other={pair.before} />
            </div>
          )
      )}
    </div>
  )
}
