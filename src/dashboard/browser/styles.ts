/**
 * Colours are pairs for light and dark; `color-scheme` selects one, and the switch in the header sets `color-scheme`.
 */
const COLOURS = `
:root {
  color-scheme: light dark;
  --page: light-dark(#f6f7f9, #12161c);
  --panel: light-dark(#ffffff, #1a2028);
  --text: light-dark(#1a2230, #e4e8ee);
  --secondary: light-dark(#566173, #a0abba);
  --line: light-dark(#d8dde4, #303947);
  --control: light-dark(#7a8594, #758295);
  --accent: light-dark(#1f5fbf, #7fb2ff);
  --on-accent: light-dark(#ffffff, #12161c);
  --selected: light-dark(#e6eefa, #22324a);
  --good: light-dark(#1b7a43, #5ccb8a);
  --warning: light-dark(#8a5a00, #f0b64d);
  --bad: light-dark(#b3261e, #ff8a80);
  --plot-1: light-dark(#1f5fbf, #5a9bf5);
  --plot-2: light-dark(#d06a00, #f5a04c);
  --plot-3: light-dark(#0f2d52, #dce6f2);
  --plot-4: light-dark(#1e9484, #3fa894);
  --plot-area: light-dark(#1f5fbf14, #5a9bf51f);
  --mono: ui-monospace, SFMono-Regular, Menlo, Consolas, "DejaVu Sans Mono", monospace;
}
:root[data-theme="light"] { color-scheme: light; }
:root[data-theme="dark"] { color-scheme: dark; }
`;

const BASE = `
* { box-sizing: border-box; }
body { margin: 0; background: var(--page); color: var(--text); font: 14px/20px system-ui, sans-serif; font-variant-numeric: tabular-nums; }
h1, h2, h3, p, ul, dl, dd, pre { margin: 0; padding: 0; }
.stack { display: grid; grid-template-columns: minmax(0, 1fr); gap: 16px; }
h1 { font-size: 20px; line-height: 28px; font-weight: 600; overflow-wrap: anywhere; }
h2 { font-size: 14px; line-height: 20px; font-weight: 600; }
ul { list-style: none; }
a { color: var(--accent); text-decoration: none; }
a:hover { text-decoration: underline; }
:focus-visible { outline: 2px solid var(--accent); outline-offset: 1px; }
bdi { white-space: nowrap; }
bdi.long { white-space: normal; overflow-wrap: anywhere; }
.mono, code, pre { font-family: var(--mono); font-size: 13px; }
bdi code { display: inline-block; padding: 0 3px; border-radius: 3px; background: var(--selected); }
.secondary { color: var(--secondary); }
.good { color: var(--good); }
.warning { color: var(--warning); }
.bad { color: var(--bad); }
.trend { white-space: nowrap; }
.hidden { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); white-space: nowrap; }
button, input, select, textarea { font: inherit; color: inherit; }
button, .button { display: inline-flex; align-items: center; gap: 4px; min-height: 32px; padding: 4px 12px; border: 1px solid var(--control); border-radius: 4px; background: var(--panel); cursor: pointer; white-space: nowrap; }
a.button { color: var(--text); }
a.button:hover { text-decoration: none; }
a.button:hover, button:hover:not(:disabled) { border-color: var(--accent); color: var(--accent); }
button:disabled { opacity: .55; cursor: default; }
button.main { background: var(--accent); border-color: var(--accent); color: var(--on-accent); font-weight: 600; }
button.main:hover:not(:disabled) { color: var(--on-accent); filter: brightness(1.08); }
button.danger { border-color: var(--bad); color: var(--bad); font-weight: 600; }
button.danger:not(dialog *) { font-weight: 400; }
button.danger:hover:not(:disabled) { border-color: var(--bad); background: var(--bad); color: var(--on-accent); }
button.small { min-height: 24px; padding: 0 8px; font-size: 13px; }
button.plain { min-height: 0; padding: 0; border: 0; background: none; color: var(--accent); }
input, select, textarea { min-height: 32px; padding: 4px 8px; border: 1px solid var(--control); border-radius: 4px; background: var(--panel); }
input[type="checkbox"], input[type="radio"] { min-height: 0; width: 16px; height: 16px; margin: 0; accent-color: var(--accent); }
textarea { width: 100%; font-family: var(--mono); font-size: 13px; resize: vertical; }
::placeholder { color: var(--secondary); opacity: 1; }
`;

const FRAME = `
header.bar { display: flex; flex-wrap: wrap; align-items: center; gap: 4px 16px; padding: 0 24px; background: var(--panel); border-bottom: 1px solid var(--line); }
.brand { font-weight: 700; font-size: 16px; color: var(--text); margin-right: 8px; }
.brand:hover { text-decoration: none; }
nav { display: flex; flex-wrap: wrap; gap: 0 4px; }
nav a { padding: 14px 6px 12px; color: var(--secondary); border-bottom: 2px solid transparent; }
nav a:hover { color: var(--text); text-decoration: none; }
nav a[aria-current] { color: var(--text); border-color: var(--accent); font-weight: 600; }
.tools { display: flex; flex-wrap: wrap; align-items: center; gap: 8px; margin-left: auto; padding: 8px 0; }
.tools input { width: 176px; }
.tools input:placeholder-shown::-webkit-search-cancel-button { display: none; }
input.filter { width: 280px; max-width: 100%; }
.tools select { border-color: transparent; background: none; color: var(--secondary); padding: 4px 0; }
.tools select option { background: var(--panel); color: var(--text); }
.user { display: inline-flex; align-items: center; gap: 8px; }
.user bdi { max-width: 160px; overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
.login { display: grid; gap: 16px; width: min(400px, 100%); margin: 48px auto; padding: 24px; }
.login button { justify-content: center; }
.age { min-width: 124px; text-align: right; color: var(--secondary); white-space: nowrap; }
main { max-width: 1440px; margin: 0 auto; padding: 16px 24px 48px; display: grid; grid-template-columns: minmax(0, 1fr); gap: 16px; }
main:focus { outline: none; }
.head { display: flex; flex-wrap: wrap; align-items: center; gap: 8px 16px; min-height: 32px; }
.stack > .head:first-child { position: sticky; top: 0; z-index: 1; margin: -8px 0; padding: 8px 0; background: var(--page); }
.head .crumb { color: var(--secondary); font-weight: 400; }
.acts { display: flex; flex-wrap: wrap; align-items: center; gap: 8px; margin-left: auto; }
.panel { background: var(--panel); border: 1px solid var(--line); border-radius: 4px; }
.panel > .title { display: flex; flex-wrap: wrap; align-items: center; justify-content: space-between; gap: 4px 16px; min-height: 44px; padding: 6px 16px; }
.panel pre.body { border-width: 1px 0 0; border-radius: 0 0 4px 4px; }
.panel > .title + .pad { border-top: 1px solid var(--line); }
.pad { padding: 12px 16px; }
.strip { display: flex; flex-wrap: wrap; align-items: center; gap: 4px 12px; padding: 8px 16px; background: var(--panel); border: 1px solid var(--line); border-left: 4px solid var(--warning); border-radius: 4px; }
.strip.cause > span { flex: 1 1 320px; }
.strip.bad { color: inherit; border-left-color: var(--bad); }
.strip.good { color: inherit; border-left-color: var(--good); }
.strip > :last-child:is(button) { margin-left: auto; }
.empty { display: grid; gap: 8px; justify-items: start; padding: 24px 16px; }
.empty p { max-width: 70ch; }
.command { display: flex; max-width: 100%; align-items: center; gap: 8px; padding: 4px 4px 4px 12px; background: var(--page); border: 1px solid var(--line); border-radius: 4px; }
.command code { overflow-wrap: anywhere; white-space: pre-wrap; }
.filters { display: flex; flex-wrap: wrap; align-items: end; gap: 8px 12px; }
.filters label, .field { display: grid; gap: 4px; color: var(--secondary); font-size: 13px; }
.filters label > *, .field > * { color: var(--text); font-size: 14px; }
.check { display: inline-flex !important; align-items: center; gap: 8px !important; min-height: 32px; color: var(--text) !important; font-size: 14px !important; }
`;

const TABLES = `
.scroll { position: relative; overflow-x: auto; }
table { width: 100%; border-collapse: collapse; }
th, td { padding: 5px 12px; height: 32px; text-align: left; vertical-align: top; border-top: 1px solid var(--line); }
th:first-child, td:first-child { padding-left: 16px; }
th:last-child, td:last-child { padding-right: 16px; }
.panel > .scroll:first-child thead :is(th, td), .panel > div:first-child > .scroll:first-child thead :is(th, td) { border-top: 0; }
thead th { color: var(--secondary); font-size: 13px; font-weight: 600; vertical-align: bottom; white-space: nowrap; }
thead .wraps { display: inline-block; white-space: normal; text-align: right; }
tbody th { font-weight: 400; }
caption { text-align: left; }
td.number, th.number { text-align: right; white-space: nowrap; }
.number + :is(td, th):not(.number) { padding-left: 24px; }
td:has(.long), tbody th:has(.long) { min-width: 180px; }
thead button { display: inline; min-height: 0; padding: 0; border: 0; background: none; color: inherit; font-weight: inherit; }
th[aria-sort] button { color: var(--text); }
tbody tr:hover { background: color-mix(in srgb, var(--selected) 45%, transparent); }
tbody tr.selected { background: var(--selected); }
.more { display: flex; flex-wrap: wrap; align-items: center; gap: 8px 16px; padding: 8px 16px; border-top: 1px solid var(--line); color: var(--secondary); }
.status { display: inline-flex; align-items: baseline; gap: 6px; white-space: nowrap; }
.status .wraps { white-space: normal; }
.meter { display: inline-block; width: 64px; height: 6px; margin-right: 8px; border-radius: 3px; background: var(--line); vertical-align: middle; overflow: hidden; }
.share small { display: block; font-size: 13px; color: var(--secondary); }
.percent { display: inline-block; min-width: 5ch; }
.meter > i { display: block; height: 100%; background: var(--accent); }
.progress { white-space: nowrap; }
.pad > .progress { display: flex; align-items: center; gap: 8px; font-weight: 600; }
.pad > .progress .meter { flex: 1; height: 10px; border-radius: 5px; }
.title .progress .meter { width: min(160px, 18vw); }
.places { display: inline-flex; flex-wrap: wrap; align-items: baseline; gap: 2px 4px; color: var(--secondary); font-size: 13px; }
.badge { padding: 0 6px; border: 1px solid var(--line); border-radius: 4px; background: var(--panel); color: var(--text); font-size: 13px; font-weight: 400; line-height: 18px; white-space: nowrap; }
.badge.closed { border: 1px dashed; color: var(--warning); }
.meter.warning > i { background: var(--warning); }
.meter.bad > i { background: var(--bad); }
`;

const JOBS = `
button.fold { min-height: 0; padding: 0; gap: 8px; border: 0; background: none; font-weight: inherit; }
button.fold::before { content: ""; border: solid transparent; border-width: 4px 0 4px 6px; border-left-color: var(--secondary); }
button.fold[aria-expanded="true"]::before { rotate: 90deg; }
.panel > .title select { max-width: 100%; }
.panel > .title:has(+ .tabs) { justify-content: start; gap: 4px 8px; }
.tabs { display: flex; flex-wrap: nowrap; gap: 0; border-top: 1px solid var(--line); border-bottom: 1px solid var(--line); }
.tabs a { display: grid; flex: 1 1 0; align-content: space-between; margin-bottom: -1px; padding: 10px 16px 8px; font-size: 13px; }
.tabs a + a { border-left: 1px solid var(--line); }
.tabs a:hover { background: color-mix(in srgb, var(--selected) 45%, transparent); }
.tabs a[aria-current] { border-left-color: var(--line); background: var(--selected); }
.tabs strong { font-size: 20px; line-height: 28px; font-weight: 600; }
.tabs strong:not([class]) { color: var(--text); }
.failures { display: flex; flex-wrap: wrap; gap: 12px 24px; padding: 12px 16px 0; }
.failures > div { flex: 1 1 220px; min-width: 0; }
.failures > div:first-child { flex-grow: 3; }
.failures h3 { margin-bottom: 4px; color: var(--secondary); font-size: 13px; }
.failures button { position: relative; isolation: isolate; display: flex; align-items: baseline; gap: 12px; width: 100%; min-height: 28px; margin-bottom: 2px; padding: 3px 8px; border-color: transparent; background: none; text-align: left; }
.failures button[aria-pressed="true"] { border-color: var(--accent); }
.failures button i { position: absolute; inset: 0 auto 0 0; z-index: -1; min-width: 2px; border-radius: 3px; background: color-mix(in srgb, var(--plot-2) 16%, transparent); }
.failures .others { display: flex; gap: 12px; padding: 4px 9px; color: var(--secondary); }
.failures strong { flex: none; min-width: 6ch; text-align: right; }
.narrowing { display: flex; flex-wrap: wrap; gap: 8px; padding: 12px 16px; }
.narrowing input.filter { flex: 0 1 150px; width: 0; }
.narrowing input[aria-label^="Error"] { flex: 1 1 200px; max-width: 480px; }
.narrowing .chosen { max-width: min(100%, 320px); gap: 8px; border-color: var(--accent); background: var(--selected); }
.narrowing .chosen > :first-child { overflow: hidden; text-overflow: ellipsis; }
.narrowing .chosen bdi { white-space: nowrap; }
.narrowing .acts:empty { display: none; }
.tabs + .jobs :is(thead th, .cards thead tr) { border-top: 0; }
.jobs td .acts { flex-wrap: nowrap; justify-content: end; }
.jobs td:has(> .body-start) { width: 30%; }
.jobs table:has(.reason) td:has(> .body-start) { width: 19%; }
:is(.jobs, .letters) table:has(.reason):has(td > .long) td:has(> .body-start) { width: 13%; }
:is(.jobs, .letters) tbody :is(th, td):has(.long) { min-width: 96px; }
:is(.jobs, .letters) :is(th, td):not(:first-child, :last-child) { padding-left: 8px; padding-right: 8px; }
:is(.jobs, .letters) .reason { min-width: 160px; }
.bars { display: block; color: var(--plot-1); stroke-width: 2; box-shadow: 0 1px var(--line); }
.bars path { stroke: currentColor; }
.queues :is(th, td):not(:first-child, :last-child) { padding-left: 8px; padding-right: 8px; }
.queues .cards tbody tr { display: grid; grid-template-columns: repeat(4, minmax(0, 1fr)); gap: 4px 8px; }
.queues .cards tbody :is(th, td.text, td:has(.places)) { grid-column: 1 / -1; }
.queues .cards td.number { flex-direction: column; gap: 0; }
.queues .cards .label { font-size: 12px; line-height: 16px; }
.strip.calm { border-left-color: var(--control); }
.states li { overflow-wrap: anywhere; }
@media (max-width: 700px) {
  .tabs { flex-wrap: wrap; }
  .tabs a { flex-basis: 30%; margin: 0; padding: 6px 12px 4px; }
  .tabs a:nth-child(4) { border-left: 0; }
  .tabs a:nth-child(n + 4) { border-top: 1px solid var(--line); }
  .failures, .narrowing { padding-left: 12px; padding-right: 12px; }
  .narrowing input.filter { flex: 1 1 90px; }
  .narrowing input[aria-label^="Error"] { flex-basis: 140px; }
}
`;

/** The history of a job. An item has its time, and its text behind a line with a mark. */
const TIMELINE = `
.timeline { display: grid; grid-template-columns: max-content minmax(0, 1fr); margin: 0; padding: 8px 16px; border-top: 1px solid var(--line); list-style: none; }
.timeline li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; gap: 16px; }
.timeline li > span { padding: 4px 0; color: var(--secondary); text-align: right; }
.timeline li > div { position: relative; padding: 4px 0 4px 16px; border-left: 2px solid var(--line); }
.timeline li:not(.line) > div::before { content: ""; position: absolute; top: 9px; left: -6px; width: 10px; height: 10px; border-radius: 50%; background: var(--control); }
.timeline li:is(.good, .warning, .bad) > div::before { background: currentColor; }
.timeline li.line > * { padding-top: 0; padding-bottom: 0; }
.timeline strong { display: inline-block; font-weight: 600; }
.timeline strong::first-letter { text-transform: uppercase; }
.timeline pre { color: var(--text); white-space: pre-wrap; overflow-wrap: anywhere; unicode-bidi: isolate; }
.timeline summary { width: fit-content; padding: 2px 0; color: var(--accent); cursor: pointer; }
.panel .timeline pre.body { margin-top: 4px; padding: 8px; border-width: 1px; border-radius: 4px; }
@media (max-width: 700px) {
  .timeline { grid-template-columns: fit-content(11ch) minmax(0, 1fr); padding: 8px 12px; }
  .timeline li { gap: 12px; }
  .timeline li > span { font-size: 13px; }
  .timeline li > div { padding-left: 12px; }
}
`;

/** A table on a narrow screen. Of its headings, only those that sort are left. */
const CARDS = `
.cards, .cards :is(thead, tbody) { display: block; }
.cards tr { display: flex; flex-wrap: wrap; gap: 2px 16px; padding: 10px 12px; border-top: 1px solid var(--line); }
.cards thead tr { gap: 4px 16px; }
.panel > .scroll:first-child .cards thead tr, .panel > div:first-child > .scroll:first-child .cards thead tr { border-top: 0; }
.cards thead tr:not(:has(button, input)) { padding: 0; border: 0; }
.cards thead tr:not(:has(button, input)) > *, .cards thead th:not(:has(button)) { position: absolute; width: 1px !important; overflow: hidden; clip-path: inset(50%); }
.cards thead tr:has(input):not(:has(button))::after { content: "Select all"; color: var(--secondary); font-size: 13px; }
.cards thead tr:has(button)::before { content: "Sort by"; color: var(--secondary); font-size: 13px; line-height: 24px; }
.cards thead button { min-height: 24px; color: var(--accent); font-weight: 400; }
.cards thead th[aria-sort] button { font-weight: 600; }
.cards tr > :is(th, td) { display: flex; align-items: baseline; gap: 6px; width: auto !important; min-width: 0 !important; max-width: 100% !important; height: auto; padding: 0 !important; border: 0; text-align: left; }
.cards tbody th { display: block; flex: 1 1 calc(100% - 32px); font-weight: 600; }
.cards td.text { flex-basis: 100%; }
.cards td > div { min-width: 0; }
.cards td:has(> div:empty, > div > bdi:empty:only-child) { display: none; }
.cards .label { flex: none; color: var(--secondary); font-size: 13px; }
.cards td.text > .label, .cards .label:has(.hidden) { display: none; }
.cards td:has(> .label > .hidden) { flex-basis: 100%; }
.cards td .acts { margin: 4px 0 0; }
.cards td button.small { min-height: 32px; margin: 0; }
.cards .reason { min-width: 0; -webkit-line-clamp: 4; }
.cards .share small { display: inline-block; }
.cards td.number { white-space: normal; }
`;

const PARTS = `
.notices { display: grid; grid-template-columns: minmax(0, 1fr); gap: 8px; }
.notices:empty { display: none; }
.problems { display: grid; grid-template-columns: max-content minmax(0, 1fr) max-content; }
.problems li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; gap: 0 24px; padding: 8px 16px; border-top: 1px solid var(--line); }
.problems .status { font-weight: 600; }
.problems .remedy { grid-column: 2; }
.problems .since { grid-column: 3; grid-row: 1; }
.notes li { padding: 8px 16px; border-top: 1px solid var(--line); overflow-wrap: anywhere; }
.healthy ul { display: flex; flex-wrap: wrap; gap: 4px 24px; padding: 0 16px 12px; }
.reason { display: -webkit-box; -webkit-box-orient: vertical; -webkit-line-clamp: 2; overflow: hidden; min-width: 200px; }
td:has(> .body-start) { width: 22%; min-width: 120px; max-width: 0; }
.body-start { overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
td button.small { margin: -2px 0; }
.state { display: flex; flex-wrap: wrap; gap: 4px 16px; }
td.select { width: 32px; }
td.select input { display: block; margin: 2px 0; }
.tiles { display: grid; grid-template-columns: repeat(auto-fit, minmax(150px, 1fr)); gap: 16px; }
.tile { padding: 12px 16px; }
.tile dt { color: var(--secondary); font-size: 13px; }
.tile dd { font-size: 20px; line-height: 28px; font-weight: 600; }
.tile dd a { text-decoration: underline 1px; text-underline-offset: 4px; }
.tile dd small { font-size: 13px; font-weight: 400; color: var(--secondary); }
.beside { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 440px), 1fr)); align-items: start; gap: 16px; }
.plots { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 400px), 1fr)); gap: 16px; }
.plot { padding: 12px 16px; min-width: 0; }
.plot .legend { display: flex; flex-wrap: wrap; gap: 4px 16px; color: var(--secondary); font-size: 13px; }
.legend .key { display: inline-block; width: 12px; height: 3px; margin-right: 6px; vertical-align: middle; border-radius: 2px; }
.plot details { color: var(--secondary); font-size: 13px; }
.plot details .scroll { max-height: 200px; overflow: auto; }
.uplot, .uplot * { box-sizing: border-box; }
.uplot { position: relative; line-height: 1.5; }
.u-wrap { position: relative; user-select: none; }
.u-over, .u-under { position: absolute; }
.u-under { overflow: hidden; }
.uplot canvas { display: block; position: relative; width: 100%; height: 100%; }
.u-axis, .u-select { position: absolute; }
.u-cursor-x, .u-cursor-y { position: absolute; left: 0; top: 0; pointer-events: none; will-change: transform; }
.u-hz .u-cursor-x { height: 100%; border-right: 1px dashed var(--secondary); }
.u-hz .u-cursor-y { display: none; }
.u-cursor-pt { position: absolute; top: 0; left: 0; border-radius: 50%; border: 0 solid; pointer-events: none; background-clip: padding-box !important; }
.u-axis.u-off, .u-select.u-off, .u-cursor-x.u-off, .u-cursor-y.u-off, .u-cursor-pt.u-off { display: none; }
dialog { width: min(640px, calc(100vw - 32px)); max-height: calc(100vh - 32px); padding: 0; color: var(--text); background: var(--panel); border: 1px solid var(--line); border-radius: 4px; box-shadow: 0 12px 40px rgb(0 0 0 / .35); }
dialog::backdrop { background: rgb(10 14 20 / .5); }
dialog .inside { display: grid; grid-template-columns: minmax(0, 1fr); gap: 16px; padding: 16px 24px 24px; }
dialog .buttons { display: flex; flex-wrap: wrap; justify-content: flex-end; gap: 8px; }
dialog .scroll { max-height: 260px; overflow: auto; border: 1px solid var(--line); border-radius: 4px; }
dialog thead th { position: sticky; top: 0; background: var(--panel); }
pre.body { max-height: 480px; overflow: auto; padding: 12px 16px; white-space: pre-wrap; overflow-wrap: anywhere; unicode-bidi: isolate; background: var(--page); border: 1px solid var(--line); border-radius: 4px; }
dl.facts { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: 4px 16px; }
dl.filter-list { grid-template-columns: fit-content(50%) minmax(0, 1fr); }
dl.facts dt { color: var(--secondary); }
dl.facts dd { overflow-wrap: anywhere; }
@media (min-width: 1200px) {
  header.bar { flex-wrap: nowrap; column-gap: 12px; }
  nav { flex: none; }
  .tools { flex-wrap: nowrap; min-width: 0; }
  .tools form { min-width: 124px; }
  .tools input { max-width: 100%; }
  .age, .user { flex: none; }
}
@media (min-width: 1200px) and (max-width: 1519px) {
  .brand { margin-right: 0; }
  nav { column-gap: calc((100vw - 1200px) / 32); }
  header nav a { padding-left: 5px; padding-right: 5px; font-size: 13px; }
  .user bdi { max-width: 64px; }
  .tools:has(.user) { font-size: 13px; }
  .tools:has(.user) .age { min-width: 84px; }
  .tools:has(.user) .age > span { display: none; }
}
@media (min-width: 1200px) and (max-width: 1279px) {
  header.bar:has(.user) { column-gap: 8px; padding-right: 12px; }
  .tools:has(.user), .user { column-gap: 4px; }
  .user bdi { max-width: 48px; }
}
@media (max-width: 700px) {
  header.bar, main { padding-left: 12px; padding-right: 12px; }
  header.bar { padding-top: 8px; }
  header nav { margin: 0 -6px; }
  header nav a { padding: 6px 6px 4px; }
  .tools { flex: 1 1 100%; margin-left: 0; }
  .tools form { flex: 1 1 132px; }
  .tools input { width: 100%; }
  .age { position: absolute; top: 8px; right: 12px; }
  .tile { padding: 8px 12px; }
  .stack > .head:first-child { position: static; }
  .acts { margin-left: 0; }
  .head :is(button, .button):not(dialog *) { padding: 4px 8px; font-size: 13px; }
  .panel > .title, .pad, .more, .empty, .problems li, .notes li { padding-left: 12px; padding-right: 12px; }
  .filters label { flex: 1 1 100%; }
  .filters input { width: 100%; }
  td:has(.long), tbody th:has(.long) { min-width: 0; }
  .tiles { grid-template-columns: repeat(2, minmax(0, 1fr)); gap: 8px; }
  .tile:last-child:nth-child(odd) { grid-column: 1 / -1; }
  .tile dd small { display: block; line-height: 20px; }
  .problems { grid-template-columns: minmax(0, 1fr) max-content; }
  .problems li > :is(.status, .object) { grid-column: 1; }
  .problems li > .remedy { grid-column: 1 / -1; }
  .problems .since { grid-column: 2; }
}
@media (prefers-reduced-motion: no-preference) { nav a, button { transition: color .1s, border-color .1s; } }
`;

export const STYLES = COLOURS + BASE + FRAME + TABLES + PARTS + JOBS + TIMELINE + CARDS;
