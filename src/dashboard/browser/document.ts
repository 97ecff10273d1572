import { STYLES } from './styles.ts';

/**
 * The only document of the dashboard. All addresses are relative, so that it works behind a proxy with a path prefix.
 */
export const PAGE_HTML = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<meta name="referrer" content="no-referrer">
<title>LedgerMQ</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="page.css">
</head>
<body>
<noscript>The dashboard needs JavaScript.</noscript>
<div id="app"></div>
<script type="module" src="page.js"></script>
</body>
</html>
`;

export const PAGE_CSS = STYLES;
