import { writeFileSync } from 'node:fs';
import { PROMETHEUS_RULE_FILE, prometheusRuleText } from '../../tools/support/k8s/rule-files.ts';

writeFileSync(PROMETHEUS_RULE_FILE, prometheusRuleText());
