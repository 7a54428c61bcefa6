version: v2
lint:
  use:
    - STANDARD
  # Released names cannot change.
  except:
    - RPC_REQUEST_RESPONSE_UNIQUE
    - SERVICE_SUFFIX
  ignore_only:
    ENUM_VALUE_PREFIX: [thalweg/internal]
    RPC_REQUEST_STANDARD_NAME: [thalweg/internal, thalweg/producer]
    RPC_RESPONSE_STANDARD_NAME: [thalweg/internal]
