/**
 * The tree of keys, as the ARIA pattern for trees describes it: one tab stop, and arrow keys
 * inside. Every row is also a link, so that it can be copied and opened in another tab.
 */
import type { VNode } from "preact"
import { useEffect, useMemo, useRef, useState } from "preact/hooks"
import { type Key, ownPrefix, parentOf, toRoute } from "../state/KeyNames.ts"
import { linkTo } from "../state/Route.ts"
import type { KeyBrowser } from "./KeyBrowser.ts"
import { KeyText, useMark } from "./KeyText.tsx"
import type { Entry } from "./Listing.ts"
import { idOf, moveBy, type Row, rowsOf } from "./TreeRows.ts"

interface RowProps {
  readonly browser: KeyBrowser
  readonly row: Row
  readonly isSelected: boolean
  readonly isActive: boolean
}

const Label = ({ entry }: { readonly entry: Entry }): VNode =>
  entry.path === ownPrefix
    ? <span class="name muted">Titan’s own records</span>
    : (
      <span class="name mono">
        <KeyText path={entry.path} from={parentOf(entry.path).length} />
      </span>
    )

const EntryRow = (
  { browser, entry, isOpen, props }: {
    readonly browser: KeyBrowser
    readonly entry: Entry
    readonly isOpen: boolean
    readonly props: Record<string, unknown>
  }
): VNode => {
  const isMarked = useMark(entry.path === ownPrefix ? 0 : entry.changedMs)
  const { isPrefix, path } = entry
  const isSelected = props["aria-selected"] === true
  const toggle = (event: MouseEvent) => {
    if (!isPrefix || event.ctrlKey || event.metaKey || event.shiftKey) return
    if (!isOpen) void browser.expand(path)
    else if (isSelected) browser.collapse(path)
  }
  return (
    <a
      {...props}
      class={isMarked ? "marked" : ""}
      href={linkTo("keys", toRoute(path))}
      aria-expanded={isPrefix ? isOpen : undefined}
      onClick={toggle}
    >
      <span class="arrow" aria-hidden="true">{isPrefix ? isOpen ? "▾" : "▸" : ""}</span>
      <Label entry={entry} />
      {isPrefix && (
        <span class="count muted">
          {entry.count.toLocaleString("en")}
          <span class="hidden-label">{entry.count === 1 ? " key" : " keys"}</span>
        </span>
      )}
    </a>
  )
}

const rowOf = ({ browser, isActive, isSelected, row }: RowProps): VNode => {
  const props = {
    role: "treeitem" as const,
    "data-id": row.id,
    "aria-level": row.level,
    "aria-selected": isSelected,
    tabIndex: isActive ? 0 : -1,
    style: { paddingLeft: `${8 + (Math.min(row.level, 12) - 1) * 14}px` }
  }
  switch (row.kind) {
    case "entry":
      return <EntryRow browser={browser} entry={row.entry} isOpen={row.isOpen} props={props} />
    case "loading":
      return <div {...props} class="muted">Loading…</div>
    case "more":
      return <button {...props} type="button" onClick={() => void browser.more(row.prefix)}>Show more</button>
    case "problem":
      return (
        <button {...props} type="button" class="fail" onClick={() => void browser.expand(row.prefix)}>
          Not loaded: {row.message}. Try again
        </button>
      )
  }
}

/** Renders a row only if it has changed, because there can be thousands. */
const TreeRow = (props: RowProps): VNode => {
  const { isActive, isSelected, row } = props
  const content = row.kind === "entry" ? row.entry : row.kind === "problem" ? row.message : row.kind
  return useMemo(() => rowOf(props), [content, row.kind === "entry" && row.isOpen, isActive, isSelected])
}

/**
 * Returns true if `row` is the selected one. If a key and a prefix both have the selected name,
 * only the row of the prefix counts.
 */
const isRowOf = (row: Row, selected: Key, rows: ReadonlyArray<Row>): boolean =>
  row.kind === "entry" && row.entry.path === selected
  && (row.entry.isPrefix || !rows.some(({ id }) => id === idOf({ ...row.entry, isPrefix: true })))

export const Tree = ({ browser, selected }: { readonly browser: KeyBrowser; readonly selected: Key }): VNode => {
  const element = useRef<HTMLDivElement>(null)
  const [active, setActive] = useState("")
  const rows = rowsOf(browser)
  const selectedId = rows.find((row) => isRowOf(row, selected, rows))?.id
  const activeId = (rows.find(({ id }) => id === active) ?? rows.find(({ id }) => id === selectedId) ?? rows[0])?.id
  useEffect(() => {
    const row = element.current?.querySelector("[aria-selected=true]")
    row?.scrollIntoView({ block: "nearest" })
  }, [selectedId])
  const focus = (id: string) => {
    setActive(id)
    const items = element.current?.querySelectorAll<HTMLElement>("[role=treeitem]") ?? []
    Array.from(items).find(({ dataset }) => dataset["id"] === id)?.focus()
  }
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.altKey || event.ctrlKey || event.metaKey || activeId === undefined) return
    const move = moveBy(rows, activeId, event.key)
    if (move === undefined) return
    event.preventDefault()
    if (move._tag === "Focus") focus(move.id)
    else if (move._tag === "Expand") void browser.expand(move.prefix)
    else browser.collapse(move.prefix)
  }
  const onFocus = ({ target }: FocusEvent) => {
    const id = target instanceof HTMLElement ? target.dataset["id"] : undefined
    if (id !== undefined) setActive(id)
  }
  return (
    <div ref={element} class="key-tree" role="tree" aria-label="Keys" onKeyDown={onKeyDown} onFocusIn={onFocus}>
      {rows.map((row) => (
        <TreeRow
          key={row.id}
          browser={browser}
          row={row}
          isSelected={row.id === selectedId}
          isActive={row.id === activeId}
        />
      ))}
    </div>
  )
}
