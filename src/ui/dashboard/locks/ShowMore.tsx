/** The "Show more" button below a long table, with the number of rows that are shown. */
import type { VNode } from "preact"

interface Props {
  readonly shown: number
  readonly total: number
  readonly onMore: () => void
}

export const ShowMore = ({ onMore, shown, total }: Props): VNode | null =>
  total <= shown ? null : (
    <p class="more">
      <span class="muted">{shown} of {total.toLocaleString()} are shown.</span>
      <button type="button" onClick={onMore}>Show more</button>
    </p>
  )
