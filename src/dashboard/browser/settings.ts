import { createContext } from 'preact';
import { useContext, useState } from 'preact/hooks';

/** What a person chose for this browser. */
export interface Settings {
  readonly times: 'local' | 'utc';
  readonly theme: 'system' | 'light' | 'dark';
}

const KEY = 'ledgermq-settings';
const DEFAULTS: Settings = { times: 'local', theme: 'system' };

/** How times are shown: `nowMs` is the server's time, by which today is told from other days. */
export const TimeFormat = createContext({ isUtc: false, nowMs: 0 });

export function useTimeFormat(): { readonly isUtc: boolean; readonly nowMs: number } {
  return useContext(TimeFormat);
}

export function useSettings(): [Settings, (change: Partial<Settings>) => void] {
  const [settings, setSettings] = useState(() => apply(stored()));
  const change = (wanted: Partial<Settings>): void => {
    const next = { ...settings, ...wanted };
    localStorage.setItem(KEY, JSON.stringify(next));
    setSettings(apply(next));
  };
  return [settings, change];
}

function apply(settings: Settings): Settings {
  if (settings.theme === 'system') delete document.documentElement.dataset['theme'];
  else document.documentElement.dataset['theme'] = settings.theme;
  return settings;
}

function stored(): Settings {
  try {
    return { ...DEFAULTS, ...(JSON.parse(localStorage.getItem(KEY) ?? '{}') as Partial<Settings>) };
  } catch {
    return DEFAULTS;
  }
}
