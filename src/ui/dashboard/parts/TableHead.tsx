/** The head of a table. */
import type { VNode } from "preact"

interface Props {
  readonly titles: ReadonlyArray<string>
  /** The title of an extra last column with buttons. Only screen readers announce it. */
  readonly buttons?: string | undefined
}

export const TableHead = ({ buttons, titles }: Props): VNode => (
  <thead>
    <tr>
      {titles.map((title) => <th key={title} scope="col">{title}</th>)}
      {buttons === undefined ? null : (
        <th scope="col">
          <span class="hidden-label">{buttons}</span>
        </th>
      )}
    </tr>
  </thead>
)
