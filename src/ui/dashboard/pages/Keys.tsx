/** The page Keys: a tree or search results on the left, and the selected key on the right. */
import type { VNode } from "preact"
import { useEffect, useMemo, useRef, useState } from "preact/hooks"
import { counted } from "../../../services/text/Wording.ts"
import { drafts } from "../keys/Drafts.ts"
import { KeyBrowser } from "../keys/KeyBrowser.ts"
import { KeyPanel } from "../keys/KeyPanel.tsx"
import { NewKey } from "../keys/NewKey.tsx"
import { SearchResults } from "../keys/SearchResults.tsx"
import { Tree } from "../keys/Tree.tsx"
import { TryCommand } from "../parts/TryCommand.tsx"
import { Changing } from "../rights/Rights.tsx"
import { useChanges, whyDisabled } from "../state/AllowChanges.ts"
import { useCluster } from "../state/Cluster.ts"
import { type Key, ofRoute, parentOf, toRoute } from "../state/KeyNames.ts"
import { linkTo, useRoute } from "../state/Route.ts"
import { permits, seesBelow } from "../state/TokenRights.ts"

/** Returns the tree of keys, which is updated as long as the page is open. */
const useBrowser = (): KeyBrowser => {
  const [, update] = useState(0)
  const browser = useMemo(() => new KeyBrowser(() => update((count) => count + 1)), [])
  useEffect(() => {
    const stop = new AbortController()
    void browser.expand("")
    void browser.watch(stop.signal)
    return () => stop.abort()
  }, [])
  return browser
}

const Status = ({ browser }: { readonly browser: KeyBrowser }): VNode => {
  const count = browser.listings.get("")?.count
  return (
    <p class="muted">
      {count === undefined ? "Loading…" : counted(count, "key")}
      {/* The count is outside the status, or a screen reader would announce every change. */}
      <span role="status">
        {browser.watchProblem === undefined ? ", live" : `, not live: ${browser.watchProblem}`}
      </span>
    </p>
  )
}

const Empty = (): VNode =>
  useCluster().limits !== undefined ?
    <p class="empty">There is no key that your token may see.</p> :
    (
      <div class="empty">
        <p>
          The store has no keys yet. Tick “Allow changes” at the top and press “New key”, or write one in a terminal:
        </p>
        <TryCommand lines={["titan put greeting hello"]} />
      </div>
    )

const KeyList = ({ browser, selected }: { readonly browser: KeyBrowser; readonly selected: Key }): VNode => {
  const changes = useChanges()
  const [text, setText] = useState("")
  const [isCreating, create] = useState(false)
  const mayCreate = useCluster().limits?.write.prefixes.length !== 0
  const why = whyDisabled(
    mayCreate ? changes : { ...changes, isRefused: true },
    "Tick “Allow changes” at the top first."
  )
  const isEnabled = changes.isEnabled && mayCreate
  const isEmpty = browser.listings.get("")?.count === 0
  return (
    <section class="panel key-list" aria-label="All keys">
      <div class="key-search">
        <input
          type="search"
          aria-label="Search keys"
          placeholder="Prefix or text"
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
        <button
          type="button"
          disabled={!isEnabled}
          title={isEnabled ? undefined : why}
          onClick={() => create(true)}
        >
          New key
        </button>
      </div>
      {isCreating && (
        <NewKey
          prefix={selected.endsWith("/") ? selected : parentOf(selected)}
          onClose={() => create(false)}
        />
      )}
      <Status browser={browser} />
      {text !== ""
        ? <SearchResults browser={browser} text={text} selected={selected} />
        : isEmpty
        ? <Empty />
        : <Tree browser={browser} selected={selected} />}
    </section>
  )
}

/** Makes the browser ask before it closes a page with unsaved text. */
addEventListener("beforeunload", (event) => {
  if (Array.from(drafts.values()).some(({ isChanged }) => isChanged)) event.preventDefault()
})

/**
 * Matches screens so narrow that `keys.css` shows the selected key instead of the tree, not beside
 * it.
 */
const narrow = "(max-width: 760px)"

export const Keys = (): VNode => {
  const { rest } = useRoute()
  const selected = ofRoute(rest)
  const { limits } = useCluster()
  const browser = useBrowser()
  const panel = useRef<HTMLElement>(null)
  const isKey = selected !== "" && !selected.endsWith("/")
  useEffect(() => {
    void browser.reveal(selected)
    // On a narrow screen the key hides the tree, which had the focus, so move the focus to the key.
    if (isKey && matchMedia(narrow).matches) panel.current?.focus()
  }, [selected])
  // On a narrow screen, a key takes the place of the tree, but a prefix is shown below it.
  const selection = selected === "" ? "" : isKey ? "has-selection has-key" : "has-selection"
  return (
    <div class={`keys ${selection}`}>
      <KeyList browser={browser} selected={selected} />
      <section ref={panel} class="panel key-panel" aria-label="Selected key" tabIndex={-1}>
        <a class="back" href={linkTo("keys", toRoute(parentOf(selected)))}>← All keys</a>
        {selected === ""
          ? <p class="empty">Select a key to see its value.</p>
          : permits(limits, "read", { prefix: selected })
          ? (
            <Changing target={{ prefix: selected }}>
              <KeyPanel browser={browser} keyName={selected} />
            </Changing>
          )
          : (
            <p class="empty">
              {!isKey && seesBelow(limits, selected)
                ? "Your token may see only some of the keys with this prefix."
                : `Your token has no right for this ${isKey ? "key" : "prefix"}.`}
            </p>
          )}
      </section>
    </div>
  )
}
