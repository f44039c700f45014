globalWhiteRemoteAddresses:
  - 10.10.103.*

accounts:
  - accessKey: admin
    secretKey: hush-admin
    admin: true

  - accessKey: billing
    secretKey: 0012345678
    whiteRemoteAddress:
    admin: false
    defaultTopicPerm: SUB
    defaultGroupPerm: DENY
    topicPerms:
      - invoices=PUB|SUB
      - salaries=DENY
    groupPerms:
      # A consumer group
      - billing=SUB
