/** Buttons for the next and the previous page of a long list. */
import type { VNode } from "preact"

interface PagerProps {
  /** The cursor of each page from the second up to the current one. Empty on the first page. */
  readonly after: ReadonlyArray<string>
  readonly next: string | null
  readonly onChange: (after: ReadonlyArray<string>) => void
}

export const Pager = ({ after, next, onChange }: PagerProps): VNode | null =>
  after.length === 0 && next === null ? null : (
    <nav class="actions jobs-pager" aria-label="Pages of the list">
      <button type="button" disabled={after.length === 0} onClick={() => onChange(after.slice(0, -1))}>Previous</button>
      <span class="muted">Page {after.length + 1}</span>
      <button type="button" disabled={next === null} onClick={() => next !== null && onChange([...after, next])}>
        Next
      </button>
    </nav>
  )
