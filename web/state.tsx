import { type ComponentChildren, Fragment } from "preact";
import type { Condition, OptionalLink, ServiceLink } from "./api/shape.ts";

/** Each condition has its own icon (dot, triangle, crossed square, broken ring), so color is never the only cue. */
const SHAPES: Readonly<Record<Condition, string>> = {
  ok: "M8 4.5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 1 0 0-7Z",
  degraded: "M8 1.8 15 14H1Zm-.9 4.4.3 4h1.2l.3-4Zm.9 5a.9.9 0 1 0 0 1.8.9.9 0 1 0 0-1.8Z",
  failing: "M2 2h12v12H2Zm3.4 2.3L4.3 5.4 6.9 8l-2.6 2.6 1.1 1.1L8 9.1l2.6 2.6 1.1-1.1L9.1 8l2.6-2.6-1.1-1.1L8 6.9Z",
  unknown:
    "M6.6 2.2A6 6 0 0 0 2.2 6.6L4 7.1A4.1 4.1 0 0 1 7.1 4Zm2.8 0L8.9 4A4.1 4.1 0 0 1 12 7.1l1.8-.5a6 6 0 0 0-4.4-4.4ZM2.2 9.4a6 6 0 0 0 4.4 4.4l.5-1.8A4.1 4.1 0 0 1 4 8.9Zm11.6 0L12 8.9A4.1 4.1 0 0 1 8.9 12l.5 1.8a6 6 0 0 0 4.4-4.4Z",
};

export function StatusIcon({ condition }: { readonly condition: Condition }) {
  return (
    <svg class={`shape ${condition}`} viewBox="0 0 16 16" aria-hidden="true">
      <path fill-rule="evenodd" d={SHAPES[condition]} />
    </svg>
  );
}

/** A status icon with a label. */
export function State({ is, children }: { readonly is: Condition; readonly children: ComponentChildren }) {
  return (
    <span class={`state ${is}`}>
      <StatusIcon condition={is} />
      {children}
    </span>
  );
}

/** Renders untrusted text in isolation, so that bidirectional control characters cannot affect adjacent text. */
export function UserText({ text }: { readonly text: string }) {
  if (text.length < 12 || /^[\d.:/]+$/.test(text)) return <bdi>{text}</bdi>;
  // Allow long names to wrap after dots. Addresses stay in one piece.
  const parts = text.split(/(?<=\.)(?!\d)/);
  return (
    <bdi>
      {parts.map((part, index) => (
        <Fragment key={`${index} ${part}`}>
          {index > 0 && <wbr />}
          {part}
        </Fragment>
      ))}
    </bdi>
  );
}

/** Renders names, as links if they have a view. `total` includes the names that are not listed. */
export function LinkList({ links, total = 0 }: { readonly links: readonly OptionalLink[]; readonly total?: number }) {
  if (links.length === 0) return <span class="none">–</span>;
  return (
    <>
      {links.map(({ text, link }, index) => (
        <Fragment key={`${link} ${text}`}>
          {index > 0 && " "}
          <span class="item">
            {link === undefined ? (
              <UserText text={text} />
            ) : (
              <a href={`#/${link}`}>
                <UserText text={text} />
              </a>
            )}
          </span>
        </Fragment>
      ))}
      {total > links.length && <span class="item more">+{total - links.length}</span>}
    </>
  );
}

/** Renders virtual IPs and hostnames with their conditions. */
export function ServiceLinks({
  links,
  maxItems,
}: {
  readonly links: readonly ServiceLink[];
  readonly maxItems: number;
}) {
  if (links.length === 0) return <span class="none">–</span>;
  return (
    <>
      {links.slice(0, maxItems).map(({ text, link, condition }) => (
        <span class="item" key={link}>
          <State is={condition}>
            <a href={`#/${link}`}>
              <UserText text={text} />
            </a>
          </State>
        </span>
      ))}
      {links.length > maxItems && <span class="item more">+{links.length - maxItems}</span>}
    </>
  );
}

/** Formats a number with a noun whose plural ends in `s`. */
export function formatCount(count: number, noun: string): string {
  return `${count.toLocaleString()} ${noun}${count === 1 ? "" : "s"}`;
}

/** Renders the first few items of a list, followed by a count of the rest. */
export function TruncatedList({
  texts,
  maxItems = 3,
}: {
  readonly texts: readonly string[];
  readonly maxItems?: number;
}) {
  if (texts.length === 0) return <span class="none">–</span>;
  return (
    <>
      {texts.slice(0, maxItems).map((text) => (
        <span class="item" key={text}>
          <UserText text={text} />
        </span>
      ))}
      {texts.length > maxItems && <span class="item more">+{texts.length - maxItems}</span>}
    </>
  );
}
