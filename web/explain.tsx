import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import type { FactSource } from "./api/shape.ts";
import { COMMANDS } from "./commands.ts";
import { UserText } from "./state.tsx";
import { Age, formatDate } from "./time.tsx";

/** The meaning and source of a displayed value. */
export interface Explanation {
  /** The field name, such as `Address`. */
  readonly title: string;
  /** The object that the field belongs to, such as `n1`. */
  readonly of: string;
  readonly meaning: string;
  readonly fact?: FactSource | undefined;
  /** The equivalent CLI command. */
  readonly command: string;
}

type OpenPanel = (explanation: readonly Explanation[]) => void;
const OpenPanelContext = createContext<OpenPanel>(() => {});

/** Returns a function that opens the details panel for one or more values. */
export function useExplain(): OpenPanel {
  return useContext(OpenPanelContext);
}

/** A value that opens its explanation when clicked. */
export function Value({ explanation, children }: { explanation: Explanation; children: ComponentChildren }) {
  const explain = useExplain();
  return (
    <button type="button" class="value" onClick={() => explain([explanation])}>
      {children}
    </button>
  );
}

/** Provides the details panel to its descendants. */
export function ExplanationPanel({ children }: { readonly children: ComponentChildren }) {
  const [open, setOpen] = useState<readonly Explanation[]>([]);
  const previousFocus = useRef<Element | null>(null);
  const panel = useRef<HTMLElement>(null);
  const explain: OpenPanel = (explanation) => {
    if (open.length === 0) previousFocus.current = document.activeElement;
    setOpen(explanation);
  };
  const close = (): void => {
    setOpen([]);
    if (previousFocus.current instanceof HTMLElement) previousFocus.current.focus();
  };
  useEffect(() => {
    if (open.length > 0) panel.current?.focus();
  }, [open]);
  useEffect(() => {
    const onLeave = (): void => setOpen([]);
    addEventListener("hashchange", onLeave);
    return () => removeEventListener("hashchange", onLeave);
  }, []);
  return (
    <OpenPanelContext.Provider value={explain}>
      {children}
      {open.length > 0 && (
        <aside
          class="explanation"
          aria-label="Details"
          ref={panel}
          tabIndex={-1}
          onKeyDown={(event) => {
            if (event.key === "Escape") close();
          }}
        >
          <button type="button" class="close" aria-label="Close" onClick={close}>
            ×
          </button>
          {open.map((each) => (
            <ExplanationSection key={each.title} {...each} />
          ))}
        </aside>
      )}
    </OpenPanelContext.Provider>
  );
}

function ExplanationSection({ title, of, meaning, fact, command }: Explanation) {
  return (
    <section>
      <h2>
        {title} of <UserText text={of} />
      </h2>
      <p>{meaning}</p>
      {fact !== undefined && <Source {...fact} />}
      <p>
        <Command text={command} />
      </p>
    </section>
  );
}

function Source({ kind, owner, ownerName, at }: FactSource) {
  const query = new URLSearchParams({ kind, owner });
  return (
    <p>
      From the <a href={`../v1/facts?${query}`}>{kind} fact</a> of node <UserText text={ownerName} />, observed{" "}
      <Age at={at} /> ago <span class="faint">({formatDate(at)})</span>; <code>{COMMANDS.facts(kind, owner)}</code>
    </p>
  );
}

/** A command with a copy button. */
export function Command({ text }: { readonly text: string }) {
  const [isCopied, setCopied] = useState(false);
  // The Clipboard API is available only over HTTPS and on loopback.
  const canCopy = "clipboard" in navigator;
  return (
    <span class="command">
      <code>{text}</code>
      {canCopy && (
        <button
          type="button"
          onClick={() => {
            void navigator.clipboard.writeText(text).then(() => setCopied(true));
          }}
        >
          {isCopied ? "copied" : "copy"}
        </button>
      )}
    </span>
  );
}
