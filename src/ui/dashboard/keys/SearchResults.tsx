/** The results of a search: the keys whose names contain the search text. */
import type { VNode } from "preact"
import { useEffect, useState } from "preact/hooks"
import { counted } from "../../../services/text/Wording.ts"
import { type Key, ownPrefix, toRoute } from "../state/KeyNames.ts"
import { linkTo } from "../state/Route.ts"
import type { KeyBrowser } from "./KeyBrowser.ts"
import { KeyText } from "./KeyText.tsx"
import { containing, type Found, foundMax, search, update } from "./Search.ts"
import { messageOf, readKeys } from "./StoreRequests.ts"

/** Searching begins when the user has stopped typing for this time. */
const pauseMs = 200

const summary = ({ isComplete, keys, searched }: Found): string => {
  if (keys.length >= foundMax) return `The first ${foundMax} keys; a longer text finds fewer`
  return isComplete
    ? `${counted(keys.length, "key")} found`
    : `${counted(keys.length, "key")} found; searched ${searched.toLocaleString("en")}…`
}

const useSearch = (browser: KeyBrowser, text: string): readonly [Found | undefined, problem: string | undefined] => {
  const [found, setFound] = useState<Found>()
  const [problem, setProblem] = useState<string>()
  const [attempt, setAttempt] = useState(0)
  useEffect(() => {
    let isCurrent = true
    const isFound = containing(text)
    const run = async () => {
      for await (const next of search(text, readKeys)) {
        if (!isCurrent) return
        setFound(next)
      }
    }
    const timer = setTimeout(() => {
      setProblem(undefined)
      run().catch((error: unknown) => isCurrent && setProblem(messageOf(error)))
    }, pauseMs)
    const isShown = (key: Key) => isFound(key) && (text.startsWith(ownPrefix) || !key.startsWith(ownPrefix))
    const stop = browser.listen((changes) => {
      if (changes === undefined) setAttempt((count) => count + 1)
      else setFound((before) => before && { ...before, keys: update(before.keys, changes, isShown) })
    })
    return () => {
      isCurrent = false
      clearTimeout(timer)
      stop()
    }
  }, [text, attempt])
  return [found, problem]
}

export const SearchResults = (
  { browser, selected, text }: { readonly browser: KeyBrowser; readonly text: string; readonly selected: Key }
): VNode => {
  const [found, problem] = useSearch(browser, text)
  return (
    <div class="key-tree">
      <p class="muted" role="status">{found === undefined ? "Searching…" : summary(found)}</p>
      {problem !== undefined && <p class="fail" role="alert">The search has stopped: {problem}</p>}
      <ul>
        {found?.keys.map((key) => (
          <li key={key}>
            <a class="mono" href={linkTo("keys", toRoute(key))} aria-current={key === selected ? "true" : undefined}>
              <KeyText path={key} />
            </a>
          </li>
        ))}
      </ul>
    </div>
  )
}
