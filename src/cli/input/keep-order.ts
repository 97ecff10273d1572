export const KEEP_ORDER = [
  '--keep-order',
  'keep the order of each key: consumer groups that need order finish their older messages first, however long that takes; default: they wait up to 10 s',
] as const;

export interface KeepOrderFlags {
  readonly keepOrder?: boolean;
}
