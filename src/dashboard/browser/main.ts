import { h, render } from 'preact';
import { App } from './app.ts';
import { takeToken } from './connection.ts';

takeToken();
render(h(App, null), document.getElementById('app') as HTMLElement);
