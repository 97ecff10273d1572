import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { withLimitsTable } from './reference-limits.ts';
import { referencePages } from './reference-pages.ts';
import { protocolReference } from './reference-protocol.ts';

/** Writes the generated pages of docs/reference, the table in docs/limits.md, and the protocol's operations. */
const DIRECTORY = join(import.meta.dirname, '../../../docs/reference');
const LIMITS_PAGE = join(DIRECTORY, '../limits.md');

mkdirSync(DIRECTORY, { recursive: true });
for (const [name, text] of Object.entries(await referencePages())) writeFileSync(join(DIRECTORY, name), text);
writeFileSync(LIMITS_PAGE, withLimitsTable(readFileSync(LIMITS_PAGE, 'utf8')));
writeFileSync(join(DIRECTORY, '../internals/protocol-operations.md'), protocolReference());
