# Part of the definitions Job if featureLevelAutoRaise is off. The Job sets $first_topics before it changes anything.
levels() { grep -oE '"featureLevel":[0-9]+' | cut -d: -f2 | sort -u; }

is_new_cluster() {
  echo "$first_topics" | grep -qF '"topics":[]' && [ "$(ledgermq cluster status --json | levels)" = 1 ]
}

level_refusals=0
level_is_too_low() {
  if is_new_cluster; then
    echo 'This cluster is new, and has no earlier release to go back to. Its feature level is raised as soon as all replicas run.'
    until raised=$(ledgermq cluster upgrade --json) && ! echo "$raised" | levels | grep -qx 1; do sleep 3; done
    return
  fi

  # An added broker group takes the level of the others within 16 s.
  level_refusals=$((level_refusals + 1))
  if [ $level_refusals -ne 10 ]; then return; fi

  echo 'The definitions need a higher feature level, and settings.featureLevelAutoRaise is off. This Job waits for that level.'
  echo 'When you need no way back to the older release, run `ledgermq cluster upgrade`. Or upgrade without the refused definition.'
}
