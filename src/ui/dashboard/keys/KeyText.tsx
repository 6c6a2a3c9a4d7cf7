/** Shows keys and values as text, with symbols for invisible characters. */
import type { VNode } from "preact"
import { useEffect, useState } from "preact/hooks"
import { type Key, toText } from "../state/KeyNames.ts"
import { visible } from "./VisibleText.ts"

export const VisibleText = (
  { isValue = false, text }: { readonly text: string; readonly isValue?: boolean }
): VNode => (
  <bdi>
    {visible(text, isValue).map((part, i) =>
      part.isSymbol ? <span key={i} class="symbol">{part.text}</span> : <span key={i}>{part.text}</span>
    )}
  </bdi>
)

const hexOf = (key: Key): string =>
  Array.from(key, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(" ")

/** Shows a key, or the part of it after `from`. */
export const KeyText = ({ from = 0, path }: { readonly path: Key; readonly from?: number }): VNode => {
  const part = path.slice(from)
  const text = toText(part)
  return text === undefined
    ? <span class="symbol" title="This part of the key is not text. These are its bytes.">{hexOf(part)}</span>
    : <VisibleText text={text} />
}

const markMs = 2000

/** Returns true for two seconds after `changedMs`, so that a change can be highlighted. */
export const useMark = (changedMs: number): boolean => {
  const [, update] = useState(0)
  const leftMs = changedMs + markMs - Date.now()
  useEffect(() => {
    if (leftMs <= 0) return
    const timer = setTimeout(() => update((count) => count + 1), leftMs)
    return () => clearTimeout(timer)
  }, [changedMs])
  return leftMs > 0
}
