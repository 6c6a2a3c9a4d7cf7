/** Shows a value as text, JSON or hex, and copies or downloads it. */
import type { ComponentChildren, VNode } from "preact"
import { useMemo, useState } from "preact/hooks"
import { byteSize } from "../../../services/text/Wording.ts"
import { type Key, toText } from "../state/KeyNames.ts"
import { bytesPerRow, decode, type Format, formatsOf, hexRows, indentJson } from "./Formats.ts"

const titles: Readonly<Record<Format, string>> = { text: "Text", json: "JSON", hex: "Hex" }

/** The number of characters that are shown at once, because more would block the page. */
const shownLength = 50_000

const shownRows = 2048

const textOf = (value: Uint8Array, text: string | undefined, format: Format, pages: number): string => {
  if (format === "hex") return hexRows(value, 0, Math.min(value.length, pages * shownRows * bytesPerRow))
  return (format === "json" ? indentJson(text ?? "") : text ?? "").slice(0, pages * shownLength)
}

const hasMore = (value: Uint8Array, text: string, format: Format, pages: number): boolean =>
  format === "hex" ? value.length > pages * shownRows * bytesPerRow : text.length === pages * shownLength

/** Copies text. It also works without `navigator.clipboard`, which insecure pages don't get. */
const copy = async (text: string): Promise<void> => {
  if (navigator.clipboard !== undefined) return navigator.clipboard.writeText(text)
  const area = document.createElement("textarea")
  area.value = text
  document.body.append(area)
  area.select()
  document.execCommand("copy")
  area.remove()
}

export const CopyButton = (
  { children, text }: { readonly text: string; readonly children: ComponentChildren }
): VNode => {
  const [state, set] = useState("")
  const onClick = () => {
    copy(text).then(() => set("Copied"), () => set("Not copied: the browser refuses it"))
    setTimeout(() => set(""), 2000)
  }
  return (
    <button type="button" onClick={onClick}>
      {state === "" ? children : state}
      <span class="hidden-label" role="status">{state}</span>
    </button>
  )
}

/** Returns the last segment of a key as the name of a file. */
const fileNameOf = (key: Key): string =>
  (toText(key) ?? "value").split("/").findLast((part) => part !== "")?.replaceAll(/[^\p{L}\p{N}._-]+/gu, "_")
    .replace(/^\.+/, "").slice(0, 100) || "value"

export const download = (key: Key, value: Uint8Array<ArrayBuffer>): void => {
  const url = URL.createObjectURL(new Blob([value], { type: "application/octet-stream" }))
  const link = document.createElement("a")
  link.href = url
  link.download = fileNameOf(key)
  link.click()
  setTimeout(() => URL.revokeObjectURL(url), 60_000)
}

const Formats = (
  { chosen, formats, onChoose }: {
    readonly formats: ReadonlyArray<Format>
    readonly chosen: Format
    readonly onChoose: (format: Format) => void
  }
): VNode => (
  <div class="key-formats" role="group" aria-label="Format">
    {formats.map((format) => (
      <button
        key={format}
        type="button"
        aria-pressed={format === chosen}
        onClick={() => onChoose(format)}
      >
        {titles[format]}
      </button>
    ))}
  </div>
)

export const Value = (
  { keyName, value }: { readonly keyName: Key; readonly value: Uint8Array<ArrayBuffer> }
): VNode => {
  const text = useMemo(() => decode(value), [value])
  const formats = useMemo(() => formatsOf(text), [text])
  const [wanted, want] = useState<Format>()
  const [pages, setPages] = useState(1)
  const format = wanted !== undefined && formats.includes(wanted) ? wanted : formats[0] ?? "hex"
  const shown = useMemo(() => textOf(value, text, format, pages), [value, text, format, pages])
  return (
    <>
      <div class="actions value-actions">
        <Formats formats={formats} chosen={format} onChoose={want} />
        <span class="muted">{byteSize(value.length)}</span>
        {text !== undefined && <CopyButton text={text}>Copy value</CopyButton>}
        <button type="button" onClick={() => download(keyName, value)}>Download</button>
      </div>
      {value.length === 0
        ? <p class="muted">The value is empty.</p>
        : (
          <pre
            class={`value ${format}`}
            tabIndex={0}
            aria-label="Value"
            dir={format === "hex" ? "ltr" : "auto"}
          >{shown}</pre>
        )}
      {hasMore(value, shown, format, pages) && (
        <p class="actions">
          <span class="muted">This is the beginning of the value.</span>
          <button type="button" onClick={() => setPages(pages + 1)}>Show more</button>
        </p>
      )}
    </>
  )
}
