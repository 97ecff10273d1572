import { PAGE_CSS, PAGE_HTML } from '../browser/document.ts';
import { pageScript } from './page-script.ts';
import type { PageFiles } from './service.ts';

let script: Promise<string> | null = null;

export const PAGE_FILES: PageFiles = {
  html: PAGE_HTML,
  css: PAGE_CSS,
  script: () => {
    script ??= pageScript();
    return script;
  },
};
