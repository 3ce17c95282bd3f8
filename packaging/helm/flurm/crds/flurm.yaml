---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "name": "flurmclusters.flurm.dev"
  },
  "spec": {
    "group": "flurm.dev",
    "names": {
      "categories": [
        "flurm"
      ],
      "kind": "FlurmCluster",
      "plural": "flurmclusters",
      "singular": "flurmcluster"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".status.conditions[?(@.type==\"Ready\")].status",
            "name": "Ready",
            "type": "string"
          },
          {
            "jsonPath": ".status.voters",
            "name": "Voters",
            "type": "integer"
          },
          {
            "jsonPath": ".status.leader",
            "name": "Leader",
            "type": "string"
          },
          {
            "jsonPath": ".status.conditions[?(@.type==\"Progressing\")].reason",
            "name": "Progress",
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1alpha1",
        "schema": {
          "openAPIV3Schema": {
            "description": "A FLURM cluster. Its workers are described by NodeSets.",
            "properties": {
              "spec": {
                "description": "A FLURM cluster: its controllers, configuration, accounting, backups and login pods.",
                "properties": {
                  "accounting": {
                    "default": {
                      "slurmdbdConf": ""
                    },
                    "description": "The accounting storage.",
                    "properties": {
                      "postgres": {
                        "description": "Runs flurmdbd on this database.",
                        "nullable": true,
                        "properties": {
                          "database": {
                            "description": "The database.",
                            "pattern": "^[A-Za-z0-9_.-]+$",
                            "type": "string"
                          },
                          "host": {
                            "description": "The server's name or address.",
                            "pattern": "^[A-Za-z0-9_.:-]+$",
                            "type": "string"
                          },
                          "passwordSecret": {
                            "description": "Its password.",
                            "properties": {
                              "key": {
                                "description": "The key in it.",
                                "type": "string"
                              },
                              "name": {
                                "description": "The Secret.",
                                "type": "string"
                              }
                            },
                            "required": [
                              "key",
                              "name"
                            ],
                            "type": "object"
                          },
                          "pod": {
                            "default": {
                              "annotations": {},
                              "env": {},
                              "imagePullSecrets": [],
                              "nodeSelector": {},
                              "resources": {
                                "limits": {},
                                "requests": {}
                              },
                              "tolerations": [],
                              "volumes": []
                            },
                            "description": "Settings of the flurmdbd pod.",
                            "properties": {
                              "annotations": {
                                "additionalProperties": {
                                  "type": "string"
                                },
                                "default": {},
                                "description": "Annotations of the pods.",
                                "type": "object"
                              },
                              "env": {
                                "additionalProperties": {
                                  "type": "string"
                                },
                                "default": {},
                                "description": "Environment variables of the container.",
                                "type": "object"
                              },
                              "imagePullPolicy": {
                                "description": "When the image is pulled.",
                                "enum": [
                                  "Always",
                                  "IfNotPresent",
                                  "Never",
                                  null
                                ],
                                "nullable": true,
                                "type": "string"
                              },
                              "imagePullSecrets": {
                                "default": [],
                                "description": "Names of the Secrets for the image's registry.",
                                "items": {
                                  "type": "string"
                                },
                                "type": "array"
                              },
                              "nodeSelector": {
                                "additionalProperties": {
                                  "type": "string"
                                },
                                "default": {},
                                "description": "Labels that the Kubernetes node must have.",
                                "type": "object"
                              },
                              "priorityClassName": {
                                "description": "The pods' priority class.",
                                "nullable": true,
                                "type": "string"
                              },
                              "resources": {
                                "default": {
                                  "limits": {},
                                  "requests": {}
                                },
                                "description": "Requests and limits of the container.",
                                "properties": {
                                  "limits": {
                                    "additionalProperties": {
                                      "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                      "x-kubernetes-int-or-string": true
                                    },
                                    "default": {},
                                    "description": "The most that it may use.",
                                    "type": "object"
                                  },
                                  "requests": {
                                    "additionalProperties": {
                                      "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                      "x-kubernetes-int-or-string": true
                                    },
                                    "default": {},
                                    "description": "Reserved for the container.",
                                    "type": "object"
                                  }
                                },
                                "type": "object"
                              },
                              "tolerations": {
                                "default": [],
                                "description": "Taints that the pods tolerate.",
                                "items": {
                                  "description": "The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.",
                                  "properties": {
                                    "effect": {
                                      "description": "Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.",
                                      "type": "string"
                                    },
                                    "key": {
                                      "description": "Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.",
                                      "type": "string"
                                    },
                                    "operator": {
                                      "description": "Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.",
                                      "type": "string"
                                    },
                                    "tolerationSeconds": {
                                      "description": "TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.",
                                      "format": "int64",
                                      "type": "integer"
                                    },
                                    "value": {
                                      "description": "Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.",
                                      "type": "string"
                                    }
                                  },
                                  "type": "object"
                                },
                                "type": "array"
                              },
                              "volumes": {
                                "default": [],
                                "description": "Further volumes, such as home directories.",
                                "items": {
                                  "description": "A volume and its mount point. It has exactly one source.",
                                  "properties": {
                                    "claimName": {
                                      "description": "Source: a PersistentVolumeClaim.",
                                      "nullable": true,
                                      "type": "string"
                                    },
                                    "configMap": {
                                      "description": "Source: a ConfigMap.",
                                      "nullable": true,
                                      "type": "string"
                                    },
                                    "hostPath": {
                                      "description": "Source: a path on the Kubernetes node.",
                                      "nullable": true,
                                      "type": "string"
                                    },
                                    "mountPath": {
                                      "description": "The path in the container.",
                                      "pattern": "^/",
                                      "type": "string"
                                    },
                                    "readOnly": {
                                      "default": false,
                                      "description": "Mounts it read-only.",
                                      "type": "boolean"
                                    },
                                    "secret": {
                                      "description": "Source: a Secret.",
                                      "nullable": true,
                                      "type": "string"
                                    },
                                    "subPath": {
                                      "description": "Mounts only this file or directory of the volume.",
                                      "nullable": true,
                                      "type": "string"
                                    }
                                  },
                                  "required": [
                                    "mountPath"
                                  ],
                                  "type": "object",
                                  "x-kubernetes-validations": [
                                    {
                                      "message": "needs exactly one of claimName, configMap, secret and hostPath",
                                      "rule": "[has(self.claimName), has(self.configMap), has(self.secret), has(self.hostPath)].exists_one(x, x)"
                                    }
                                  ]
                                },
                                "maxItems": 64,
                                "type": "array"
                              }
                            },
                            "type": "object"
                          },
                          "port": {
                            "description": "Its port; 5432 by default.",
                            "format": "uint16",
                            "maximum": 65535.0,
                            "minimum": 1.0,
                            "nullable": true,
                            "type": "integer"
                          },
                          "user": {
                            "description": "The role.",
                            "pattern": "^[A-Za-z0-9_.@-]+$",
                            "type": "string"
                          }
                        },
                        "required": [
                          "database",
                          "host",
                          "passwordSecret",
                          "user"
                        ],
                        "type": "object"
                      },
                      "slurmdbdConf": {
                        "default": "",
                        "description": "Further lines of slurmdbd.conf, such as PurgeJobAfter.",
                        "type": "string"
                      }
                    },
                    "type": "object",
                    "x-kubernetes-validations": [
                      {
                        "message": "a cluster cannot change between embedded and PostgreSQL accounting",
                        "rule": "has(self.postgres) == has(oldSelf.postgres)"
                      }
                    ]
                  },
                  "backup": {
                    "description": "Scheduled backups of the replicated state and of embedded accounting.",
                    "nullable": true,
                    "properties": {
                      "claimName": {
                        "description": "The PersistentVolumeClaim that receives the files.",
                        "minLength": 1,
                        "type": "string"
                      },
                      "keep": {
                        "default": 7,
                        "description": "How many backups are kept.",
                        "format": "uint32",
                        "maximum": 10000.0,
                        "minimum": 1.0,
                        "type": "integer"
                      },
                      "pod": {
                        "default": {
                          "annotations": {},
                          "env": {},
                          "imagePullSecrets": [],
                          "nodeSelector": {},
                          "resources": {
                            "limits": {},
                            "requests": {}
                          },
                          "tolerations": [],
                          "volumes": []
                        },
                        "description": "Settings of the pods.",
                        "properties": {
                          "annotations": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Annotations of the pods.",
                            "type": "object"
                          },
                          "env": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Environment variables of the container.",
                            "type": "object"
                          },
                          "imagePullPolicy": {
                            "description": "When the image is pulled.",
                            "enum": [
                              "Always",
                              "IfNotPresent",
                              "Never",
                              null
                            ],
                            "nullable": true,
                            "type": "string"
                          },
                          "imagePullSecrets": {
                            "default": [],
                            "description": "Names of the Secrets for the image's registry.",
                            "items": {
                              "type": "string"
                            },
                            "type": "array"
                          },
                          "nodeSelector": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Labels that the Kubernetes node must have.",
                            "type": "object"
                          },
                          "priorityClassName": {
                            "description": "The pods' priority class.",
                            "nullable": true,
                            "type": "string"
                          },
                          "resources": {
                            "default": {
                              "limits": {},
                              "requests": {}
                            },
                            "description": "Requests and limits of the container.",
                            "properties": {
                              "limits": {
                                "additionalProperties": {
                                  "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                  "x-kubernetes-int-or-string": true
                                },
                                "default": {},
                                "description": "The most that it may use.",
                                "type": "object"
                              },
                              "requests": {
                                "additionalProperties": {
                                  "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                  "x-kubernetes-int-or-string": true
                                },
                                "default": {},
                                "description": "Reserved for the container.",
                                "type": "object"
                              }
                            },
                            "type": "object"
                          },
                          "tolerations": {
                            "default": [],
                            "description": "Taints that the pods tolerate.",
                            "items": {
                              "description": "The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.",
                              "properties": {
                                "effect": {
                                  "description": "Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.",
                                  "type": "string"
                                },
                                "key": {
                                  "description": "Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.",
                                  "type": "string"
                                },
                                "operator": {
                                  "description": "Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.",
                                  "type": "string"
                                },
                                "tolerationSeconds": {
                                  "description": "TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.",
                                  "format": "int64",
                                  "type": "integer"
                                },
                                "value": {
                                  "description": "Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.",
                                  "type": "string"
                                }
                              },
                              "type": "object"
                            },
                            "type": "array"
                          },
                          "volumes": {
                            "default": [],
                            "description": "Further volumes, such as home directories.",
                            "items": {
                              "description": "A volume and its mount point. It has exactly one source.",
                              "properties": {
                                "claimName": {
                                  "description": "Source: a PersistentVolumeClaim.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "configMap": {
                                  "description": "Source: a ConfigMap.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "hostPath": {
                                  "description": "Source: a path on the Kubernetes node.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "mountPath": {
                                  "description": "The path in the container.",
                                  "pattern": "^/",
                                  "type": "string"
                                },
                                "readOnly": {
                                  "default": false,
                                  "description": "Mounts it read-only.",
                                  "type": "boolean"
                                },
                                "secret": {
                                  "description": "Source: a Secret.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "subPath": {
                                  "description": "Mounts only this file or directory of the volume.",
                                  "nullable": true,
                                  "type": "string"
                                }
                              },
                              "required": [
                                "mountPath"
                              ],
                              "type": "object",
                              "x-kubernetes-validations": [
                                {
                                  "message": "needs exactly one of claimName, configMap, secret and hostPath",
                                  "rule": "[has(self.claimName), has(self.configMap), has(self.secret), has(self.hostPath)].exists_one(x, x)"
                                }
                              ]
                            },
                            "maxItems": 64,
                            "type": "array"
                          }
                        },
                        "type": "object"
                      },
                      "schedule": {
                        "description": "A schedule in cron format.",
                        "type": "string"
                      }
                    },
                    "required": [
                      "claimName",
                      "schedule"
                    ],
                    "type": "object"
                  },
                  "controllers": {
                    "default": {
                      "antiAffinity": "Required",
                      "pod": {
                        "annotations": {},
                        "env": {},
                        "imagePullSecrets": [],
                        "nodeSelector": {},
                        "resources": {
                          "limits": {},
                          "requests": {}
                        },
                        "tolerations": [],
                        "volumes": []
                      },
                      "replicas": 3,
                      "storage": {
                        "deleteWithCluster": false,
                        "size": "10Gi"
                      }
                    },
                    "description": "The controllers.",
                    "properties": {
                      "antiAffinity": {
                        "default": "Required",
                        "description": "Whether the controllers must or only should run on different Kubernetes nodes.",
                        "enum": [
                          "Required",
                          "Preferred"
                        ],
                        "type": "string"
                      },
                      "pod": {
                        "default": {
                          "annotations": {},
                          "env": {},
                          "imagePullSecrets": [],
                          "nodeSelector": {},
                          "resources": {
                            "limits": {},
                            "requests": {}
                          },
                          "tolerations": [],
                          "volumes": []
                        },
                        "description": "Settings of the pods.",
                        "properties": {
                          "annotations": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Annotations of the pods.",
                            "type": "object"
                          },
                          "env": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Environment variables of the container.",
                            "type": "object"
                          },
                          "imagePullPolicy": {
                            "description": "When the image is pulled.",
                            "enum": [
                              "Always",
                              "IfNotPresent",
                              "Never",
                              null
                            ],
                            "nullable": true,
                            "type": "string"
                          },
                          "imagePullSecrets": {
                            "default": [],
                            "description": "Names of the Secrets for the image's registry.",
                            "items": {
                              "type": "string"
                            },
                            "type": "array"
                          },
                          "nodeSelector": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Labels that the Kubernetes node must have.",
                            "type": "object"
                          },
                          "priorityClassName": {
                            "description": "The pods' priority class.",
                            "nullable": true,
                            "type": "string"
                          },
                          "resources": {
                            "default": {
                              "limits": {},
                              "requests": {}
                            },
                            "description": "Requests and limits of the container.",
                            "properties": {
                              "limits": {
                                "additionalProperties": {
                                  "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                  "x-kubernetes-int-or-string": true
                                },
                                "default": {},
                                "description": "The most that it may use.",
                                "type": "object"
                              },
                              "requests": {
                                "additionalProperties": {
                                  "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                  "x-kubernetes-int-or-string": true
                                },
                                "default": {},
                                "description": "Reserved for the container.",
                                "type": "object"
                              }
                            },
                            "type": "object"
                          },
                          "tolerations": {
                            "default": [],
                            "description": "Taints that the pods tolerate.",
                            "items": {
                              "description": "The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.",
                              "properties": {
                                "effect": {
                                  "description": "Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.",
                                  "type": "string"
                                },
                                "key": {
                                  "description": "Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.",
                                  "type": "string"
                                },
                                "operator": {
                                  "description": "Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.",
                                  "type": "string"
                                },
                                "tolerationSeconds": {
                                  "description": "TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.",
                                  "format": "int64",
                                  "type": "integer"
                                },
                                "value": {
                                  "description": "Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.",
                                  "type": "string"
                                }
                              },
                              "type": "object"
                            },
                            "type": "array"
                          },
                          "volumes": {
                            "default": [],
                            "description": "Further volumes, such as home directories.",
                            "items": {
                              "description": "A volume and its mount point. It has exactly one source.",
                              "properties": {
                                "claimName": {
                                  "description": "Source: a PersistentVolumeClaim.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "configMap": {
                                  "description": "Source: a ConfigMap.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "hostPath": {
                                  "description": "Source: a path on the Kubernetes node.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "mountPath": {
                                  "description": "The path in the container.",
                                  "pattern": "^/",
                                  "type": "string"
                                },
                                "readOnly": {
                                  "default": false,
                                  "description": "Mounts it read-only.",
                                  "type": "boolean"
                                },
                                "secret": {
                                  "description": "Source: a Secret.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "subPath": {
                                  "description": "Mounts only this file or directory of the volume.",
                                  "nullable": true,
                                  "type": "string"
                                }
                              },
                              "required": [
                                "mountPath"
                              ],
                              "type": "object",
                              "x-kubernetes-validations": [
                                {
                                  "message": "needs exactly one of claimName, configMap, secret and hostPath",
                                  "rule": "[has(self.claimName), has(self.configMap), has(self.secret), has(self.hostPath)].exists_one(x, x)"
                                }
                              ]
                            },
                            "maxItems": 64,
                            "type": "array"
                          }
                        },
                        "type": "object"
                      },
                      "replicas": {
                        "default": 3,
                        "description": "1, 3, 5 or 7. Members are added and removed one at a time.",
                        "enum": [
                          1,
                          3,
                          5,
                          7
                        ],
                        "format": "uint32",
                        "minimum": 0.0,
                        "type": "integer"
                      },
                      "storage": {
                        "default": {
                          "deleteWithCluster": false,
                          "size": "10Gi"
                        },
                        "description": "Each controller's volume.",
                        "properties": {
                          "deleteWithCluster": {
                            "default": false,
                            "description": "Deletes the volumes and the generated key when the cluster is deleted.",
                            "type": "boolean"
                          },
                          "size": {
                            "default": "10Gi",
                            "description": "Its size, such as 10Gi.",
                            "maxLength": 16,
                            "pattern": "^[1-9][0-9]*[MGT]i?$",
                            "type": "string"
                          },
                          "storageClassName": {
                            "description": "Its storage class.",
                            "maxLength": 253,
                            "nullable": true,
                            "type": "string"
                          }
                        },
                        "type": "object",
                        "x-kubernetes-validations": [
                          {
                            "message": "size and storageClassName cannot be changed; resize the claims instead",
                            "rule": "self.size == oldSelf.size && (has(self.storageClassName) ? has(oldSelf.storageClassName) && self.storageClassName == oldSelf.storageClassName : !has(oldSelf.storageClassName))"
                          }
                        ]
                      }
                    },
                    "type": "object"
                  },
                  "files": {
                    "additionalProperties": {
                      "type": "string"
                    },
                    "default": {},
                    "description": "Other files in /etc/slurm by name, such as gres.conf or job_submit.lua.",
                    "type": "object"
                  },
                  "finalizeUpgrades": {
                    "default": false,
                    "description": "Raises the cluster version once every daemon supports a higher one. This cannot be undone.",
                    "type": "boolean"
                  },
                  "flurmConf": {
                    "default": "",
                    "description": "Further lines of flurm.conf.",
                    "type": "string"
                  },
                  "image": {
                    "description": "The image of all pods. A change starts a rolling upgrade.",
                    "maxLength": 512,
                    "minLength": 1,
                    "pattern": "^\\S+$",
                    "type": "string"
                  },
                  "keySecret": {
                    "description": "A Secret with the key `slurm.key`. By default the operator generates one.",
                    "maxLength": 253,
                    "minLength": 1,
                    "nullable": true,
                    "type": "string"
                  },
                  "login": {
                    "description": "Pods with Slurm's commands.",
                    "nullable": true,
                    "properties": {
                      "image": {
                        "description": "Another image, which must be derived from FLURM's.",
                        "nullable": true,
                        "pattern": "^\\S+$",
                        "type": "string"
                      },
                      "pod": {
                        "default": {
                          "annotations": {},
                          "env": {},
                          "imagePullSecrets": [],
                          "nodeSelector": {},
                          "resources": {
                            "limits": {},
                            "requests": {}
                          },
                          "tolerations": [],
                          "volumes": []
                        },
                        "description": "Settings of the pods.",
                        "properties": {
                          "annotations": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Annotations of the pods.",
                            "type": "object"
                          },
                          "env": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Environment variables of the container.",
                            "type": "object"
                          },
                          "imagePullPolicy": {
                            "description": "When the image is pulled.",
                            "enum": [
                              "Always",
                              "IfNotPresent",
                              "Never",
                              null
                            ],
                            "nullable": true,
                            "type": "string"
                          },
                          "imagePullSecrets": {
                            "default": [],
                            "description": "Names of the Secrets for the image's registry.",
                            "items": {
                              "type": "string"
                            },
                            "type": "array"
                          },
                          "nodeSelector": {
                            "additionalProperties": {
                              "type": "string"
                            },
                            "default": {},
                            "description": "Labels that the Kubernetes node must have.",
                            "type": "object"
                          },
                          "priorityClassName": {
                            "description": "The pods' priority class.",
                            "nullable": true,
                            "type": "string"
                          },
                          "resources": {
                            "default": {
                              "limits": {},
                              "requests": {}
                            },
                            "description": "Requests and limits of the container.",
                            "properties": {
                              "limits": {
                                "additionalProperties": {
                                  "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                  "x-kubernetes-int-or-string": true
                                },
                                "default": {},
                                "description": "The most that it may use.",
                                "type": "object"
                              },
                              "requests": {
                                "additionalProperties": {
                                  "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                                  "x-kubernetes-int-or-string": true
                                },
                                "default": {},
                                "description": "Reserved for the container.",
                                "type": "object"
                              }
                            },
                            "type": "object"
                          },
                          "tolerations": {
                            "default": [],
                            "description": "Taints that the pods tolerate.",
                            "items": {
                              "description": "The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.",
                              "properties": {
                                "effect": {
                                  "description": "Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.",
                                  "type": "string"
                                },
                                "key": {
                                  "description": "Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.",
                                  "type": "string"
                                },
                                "operator": {
                                  "description": "Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.",
                                  "type": "string"
                                },
                                "tolerationSeconds": {
                                  "description": "TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.",
                                  "format": "int64",
                                  "type": "integer"
                                },
                                "value": {
                                  "description": "Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.",
                                  "type": "string"
                                }
                              },
                              "type": "object"
                            },
                            "type": "array"
                          },
                          "volumes": {
                            "default": [],
                            "description": "Further volumes, such as home directories.",
                            "items": {
                              "description": "A volume and its mount point. It has exactly one source.",
                              "properties": {
                                "claimName": {
                                  "description": "Source: a PersistentVolumeClaim.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "configMap": {
                                  "description": "Source: a ConfigMap.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "hostPath": {
                                  "description": "Source: a path on the Kubernetes node.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "mountPath": {
                                  "description": "The path in the container.",
                                  "pattern": "^/",
                                  "type": "string"
                                },
                                "readOnly": {
                                  "default": false,
                                  "description": "Mounts it read-only.",
                                  "type": "boolean"
                                },
                                "secret": {
                                  "description": "Source: a Secret.",
                                  "nullable": true,
                                  "type": "string"
                                },
                                "subPath": {
                                  "description": "Mounts only this file or directory of the volume.",
                                  "nullable": true,
                                  "type": "string"
                                }
                              },
                              "required": [
                                "mountPath"
                              ],
                              "type": "object",
                              "x-kubernetes-validations": [
                                {
                                  "message": "needs exactly one of claimName, configMap, secret and hostPath",
                                  "rule": "[has(self.claimName), has(self.configMap), has(self.secret), has(self.hostPath)].exists_one(x, x)"
                                }
                              ]
                            },
                            "maxItems": 64,
                            "type": "array"
                          }
                        },
                        "type": "object"
                      },
                      "replicas": {
                        "default": 1,
                        "description": "Their number.",
                        "format": "uint32",
                        "maximum": 1000.0,
                        "minimum": 0.0,
                        "type": "integer"
                      }
                    },
                    "type": "object"
                  },
                  "slurmConf": {
                    "default": "",
                    "description": "Further lines of slurm.conf. Without a PartitionName line, partition `main` has all nodes.",
                    "type": "string"
                  }
                },
                "required": [
                  "image"
                ],
                "type": "object",
                "x-kubernetes-validations": [
                  {
                    "message": "keySecret cannot be changed",
                    "rule": "has(self.keySecret) ? has(oldSelf.keySecret) && self.keySecret == oldSelf.keySecret : !has(oldSelf.keySecret)"
                  }
                ]
              },
              "status": {
                "description": "The observed state of a cluster.",
                "nullable": true,
                "properties": {
                  "appliedRevision": {
                    "default": 0,
                    "description": "The revision of the configuration that was last applied.",
                    "format": "int64",
                    "type": "integer"
                  },
                  "clusterVersion": {
                    "default": 0,
                    "description": "The cluster version.",
                    "format": "uint32",
                    "minimum": 0.0,
                    "type": "integer"
                  },
                  "conditions": {
                    "default": [],
                    "description": "Valid, Ready and Progressing.",
                    "items": {
                      "description": "One aspect of a resource's state.",
                      "properties": {
                        "lastTransitionTime": {
                          "description": "When the status last changed.",
                          "format": "date-time",
                          "type": "string"
                        },
                        "message": {
                          "description": "The cause, for people.",
                          "type": "string"
                        },
                        "observedGeneration": {
                          "description": "The generation of the spec that it describes.",
                          "format": "int64",
                          "type": "integer"
                        },
                        "reason": {
                          "description": "The cause, for programs.",
                          "type": "string"
                        },
                        "status": {
                          "description": "Whether it holds.",
                          "enum": [
                            "True",
                            "False"
                          ],
                          "type": "string"
                        },
                        "type": {
                          "description": "Valid, Ready or Progressing.",
                          "type": "string"
                        }
                      },
                      "required": [
                        "lastTransitionTime",
                        "message",
                        "observedGeneration",
                        "reason",
                        "status",
                        "type"
                      ],
                      "type": "object"
                    },
                    "type": "array"
                  },
                  "image": {
                    "description": "The image that all controllers run, and that workers follow.",
                    "nullable": true,
                    "type": "string"
                  },
                  "leader": {
                    "description": "The leader's pod.",
                    "nullable": true,
                    "type": "string"
                  },
                  "members": {
                    "default": 0,
                    "description": "The number of controllers in slurm.conf.",
                    "format": "uint32",
                    "minimum": 0.0,
                    "type": "integer"
                  },
                  "observedGeneration": {
                    "default": 0,
                    "description": "The generation of the spec that was last seen.",
                    "format": "int64",
                    "type": "integer"
                  },
                  "voters": {
                    "default": 0,
                    "description": "The number of Raft voters.",
                    "format": "uint32",
                    "minimum": 0.0,
                    "type": "integer"
                  }
                },
                "type": "object"
              }
            },
            "required": [
              "spec"
            ],
            "title": "FlurmCluster",
            "type": "object"
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "scale": {
            "specReplicasPath": ".spec.controllers.replicas",
            "statusReplicasPath": ".status.voters"
          },
          "status": {}
        }
      }
    ]
  }
}
---
{
  "apiVersion": "apiextensions.k8s.io/v1",
  "kind": "CustomResourceDefinition",
  "metadata": {
    "name": "nodesets.flurm.dev"
  },
  "spec": {
    "group": "flurm.dev",
    "names": {
      "categories": [
        "flurm"
      ],
      "kind": "NodeSet",
      "plural": "nodesets",
      "singular": "nodeset"
    },
    "scope": "Namespaced",
    "versions": [
      {
        "additionalPrinterColumns": [
          {
            "jsonPath": ".spec.replicas",
            "name": "Desired",
            "type": "integer"
          },
          {
            "jsonPath": ".status.readyReplicas",
            "name": "Ready",
            "type": "integer"
          },
          {
            "jsonPath": ".status.updatedReplicas",
            "name": "Updated",
            "type": "integer"
          },
          {
            "jsonPath": ".status.conditions[?(@.type==\"Progressing\")].reason",
            "name": "Progress",
            "type": "string"
          },
          {
            "jsonPath": ".metadata.creationTimestamp",
            "name": "Age",
            "type": "date"
          }
        ],
        "name": "v1alpha1",
        "schema": {
          "openAPIV3Schema": {
            "description": "Workers of a FlurmCluster.",
            "properties": {
              "spec": {
                "description": "Identical workers. Each is a pod and a dynamic node named NAME-0, NAME-1 and so on.",
                "properties": {
                  "capabilities": {
                    "description": "Linux capabilities that the workers get in addition to the runtime's, such as IPC_LOCK.",
                    "items": {
                      "enum": [
                        "AUDIT_CONTROL",
                        "AUDIT_READ",
                        "AUDIT_WRITE",
                        "BLOCK_SUSPEND",
                        "BPF",
                        "CHECKPOINT_RESTORE",
                        "CHOWN",
                        "DAC_OVERRIDE",
                        "DAC_READ_SEARCH",
                        "FOWNER",
                        "FSETID",
                        "IPC_LOCK",
                        "IPC_OWNER",
                        "KILL",
                        "LEASE",
                        "LINUX_IMMUTABLE",
                        "MAC_ADMIN",
                        "MAC_OVERRIDE",
                        "MKNOD",
                        "NET_ADMIN",
                        "NET_BIND_SERVICE",
                        "NET_BROADCAST",
                        "NET_RAW",
                        "PERFMON",
                        "SETFCAP",
                        "SETGID",
                        "SETPCAP",
                        "SETUID",
                        "SYSLOG",
                        "SYS_ADMIN",
                        "SYS_BOOT",
                        "SYS_CHROOT",
                        "SYS_MODULE",
                        "SYS_NICE",
                        "SYS_PACCT",
                        "SYS_PTRACE",
                        "SYS_RAWIO",
                        "SYS_RESOURCE",
                        "SYS_TIME",
                        "SYS_TTY_CONFIG",
                        "WAKE_ALARM"
                      ],
                      "type": "string"
                    },
                    "type": "array"
                  },
                  "cluster": {
                    "description": "The FlurmCluster, in the same namespace.",
                    "maxLength": 40,
                    "minLength": 1,
                    "type": "string",
                    "x-kubernetes-validations": [
                      {
                        "message": "cluster cannot be changed",
                        "rule": "self == oldSelf"
                      }
                    ]
                  },
                  "cpus": {
                    "description": "The CPUs that each worker offers to jobs.",
                    "format": "uint32",
                    "maximum": 65533.0,
                    "minimum": 1.0,
                    "type": "integer"
                  },
                  "features": {
                    "default": [],
                    "description": "Its features, in addition to the name of the NodeSet.",
                    "items": {
                      "pattern": "^[A-Za-z0-9_.-]+$",
                      "type": "string"
                    },
                    "type": "array"
                  },
                  "gres": {
                    "description": "Its generic resources, such as gpu:8.",
                    "nullable": true,
                    "pattern": "^[A-Za-z0-9_.:,-]+$",
                    "type": "string"
                  },
                  "image": {
                    "description": "Another image, which must be derived from FLURM's. By default that of the controllers.",
                    "nullable": true,
                    "pattern": "^\\S+$",
                    "type": "string"
                  },
                  "maxUnavailable": {
                    "default": 1,
                    "description": "How many workers a rollout may take out of service at a time.",
                    "format": "uint32",
                    "maximum": 10000.0,
                    "minimum": 1.0,
                    "type": "integer"
                  },
                  "memoryMiB": {
                    "description": "The memory that each worker offers to jobs.",
                    "format": "uint32",
                    "maximum": 1000000000.0,
                    "minimum": 1.0,
                    "type": "integer"
                  },
                  "pod": {
                    "default": {
                      "annotations": {},
                      "env": {},
                      "imagePullSecrets": [],
                      "nodeSelector": {},
                      "resources": {
                        "limits": {},
                        "requests": {}
                      },
                      "tolerations": [],
                      "volumes": []
                    },
                    "description": "Settings of the pods.",
                    "properties": {
                      "annotations": {
                        "additionalProperties": {
                          "type": "string"
                        },
                        "default": {},
                        "description": "Annotations of the pods.",
                        "type": "object"
                      },
                      "env": {
                        "additionalProperties": {
                          "type": "string"
                        },
                        "default": {},
                        "description": "Environment variables of the container.",
                        "type": "object"
                      },
                      "imagePullPolicy": {
                        "description": "When the image is pulled.",
                        "enum": [
                          "Always",
                          "IfNotPresent",
                          "Never",
                          null
                        ],
                        "nullable": true,
                        "type": "string"
                      },
                      "imagePullSecrets": {
                        "default": [],
                        "description": "Names of the Secrets for the image's registry.",
                        "items": {
                          "type": "string"
                        },
                        "type": "array"
                      },
                      "nodeSelector": {
                        "additionalProperties": {
                          "type": "string"
                        },
                        "default": {},
                        "description": "Labels that the Kubernetes node must have.",
                        "type": "object"
                      },
                      "priorityClassName": {
                        "description": "The pods' priority class.",
                        "nullable": true,
                        "type": "string"
                      },
                      "resources": {
                        "default": {
                          "limits": {},
                          "requests": {}
                        },
                        "description": "Requests and limits of the container.",
                        "properties": {
                          "limits": {
                            "additionalProperties": {
                              "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                              "x-kubernetes-int-or-string": true
                            },
                            "default": {},
                            "description": "The most that it may use.",
                            "type": "object"
                          },
                          "requests": {
                            "additionalProperties": {
                              "description": "IntOrString is a type that can hold an int32 or a string.  When used in JSON or YAML marshalling and unmarshalling, it produces or consumes the inner type.  This allows you to have, for example, a JSON field that can accept a name or number.",
                              "x-kubernetes-int-or-string": true
                            },
                            "default": {},
                            "description": "Reserved for the container.",
                            "type": "object"
                          }
                        },
                        "type": "object"
                      },
                      "tolerations": {
                        "default": [],
                        "description": "Taints that the pods tolerate.",
                        "items": {
                          "description": "The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.",
                          "properties": {
                            "effect": {
                              "description": "Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.",
                              "type": "string"
                            },
                            "key": {
                              "description": "Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.",
                              "type": "string"
                            },
                            "operator": {
                              "description": "Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.",
                              "type": "string"
                            },
                            "tolerationSeconds": {
                              "description": "TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.",
                              "format": "int64",
                              "type": "integer"
                            },
                            "value": {
                              "description": "Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.",
                              "type": "string"
                            }
                          },
                          "type": "object"
                        },
                        "type": "array"
                      },
                      "volumes": {
                        "default": [],
                        "description": "Further volumes, such as home directories.",
                        "items": {
                          "description": "A volume and its mount point. It has exactly one source.",
                          "properties": {
                            "claimName": {
                              "description": "Source: a PersistentVolumeClaim.",
                              "nullable": true,
                              "type": "string"
                            },
                            "configMap": {
                              "description": "Source: a ConfigMap.",
                              "nullable": true,
                              "type": "string"
                            },
                            "hostPath": {
                              "description": "Source: a path on the Kubernetes node.",
                              "nullable": true,
                              "type": "string"
                            },
                            "mountPath": {
                              "description": "The path in the container.",
                              "pattern": "^/",
                              "type": "string"
                            },
                            "readOnly": {
                              "default": false,
                              "description": "Mounts it read-only.",
                              "type": "boolean"
                            },
                            "secret": {
                              "description": "Source: a Secret.",
                              "nullable": true,
                              "type": "string"
                            },
                            "subPath": {
                              "description": "Mounts only this file or directory of the volume.",
                              "nullable": true,
                              "type": "string"
                            }
                          },
                          "required": [
                            "mountPath"
                          ],
                          "type": "object",
                          "x-kubernetes-validations": [
                            {
                              "message": "needs exactly one of claimName, configMap, secret and hostPath",
                              "rule": "[has(self.claimName), has(self.configMap), has(self.secret), has(self.hostPath)].exists_one(x, x)"
                            }
                          ]
                        },
                        "maxItems": 64,
                        "type": "array"
                      }
                    },
                    "type": "object"
                  },
                  "privileged": {
                    "default": false,
                    "description": "Runs the workers in privileged containers, which cgroup limits for jobs need.",
                    "type": "boolean"
                  },
                  "replicas": {
                    "default": 1,
                    "description": "The number of workers. Scale-in removes the highest ordinals once their jobs have ended.",
                    "format": "uint32",
                    "maximum": 10000.0,
                    "minimum": 0.0,
                    "type": "integer"
                  }
                },
                "required": [
                  "cluster",
                  "cpus",
                  "memoryMiB"
                ],
                "type": "object"
              },
              "status": {
                "description": "The observed state of a node set.",
                "nullable": true,
                "properties": {
                  "conditions": {
                    "default": [],
                    "description": "Valid, Ready and Progressing.",
                    "items": {
                      "description": "One aspect of a resource's state.",
                      "properties": {
                        "lastTransitionTime": {
                          "description": "When the status last changed.",
                          "format": "date-time",
                          "type": "string"
                        },
                        "message": {
                          "description": "The cause, for people.",
                          "type": "string"
                        },
                        "observedGeneration": {
                          "description": "The generation of the spec that it describes.",
                          "format": "int64",
                          "type": "integer"
                        },
                        "reason": {
                          "description": "The cause, for programs.",
                          "type": "string"
                        },
                        "status": {
                          "description": "Whether it holds.",
                          "enum": [
                            "True",
                            "False"
                          ],
                          "type": "string"
                        },
                        "type": {
                          "description": "Valid, Ready or Progressing.",
                          "type": "string"
                        }
                      },
                      "required": [
                        "lastTransitionTime",
                        "message",
                        "observedGeneration",
                        "reason",
                        "status",
                        "type"
                      ],
                      "type": "object"
                    },
                    "type": "array"
                  },
                  "observedGeneration": {
                    "default": 0,
                    "description": "The generation of the spec that was last seen.",
                    "format": "int64",
                    "type": "integer"
                  },
                  "readyReplicas": {
                    "default": 0,
                    "description": "Those that have registered.",
                    "format": "uint32",
                    "minimum": 0.0,
                    "type": "integer"
                  },
                  "replicas": {
                    "default": 0,
                    "description": "The number of pods.",
                    "format": "uint32",
                    "minimum": 0.0,
                    "type": "integer"
                  },
                  "selector": {
                    "default": "",
                    "description": "The label selector of the pods.",
                    "type": "string"
                  },
                  "updatedReplicas": {
                    "default": 0,
                    "description": "Those that match the spec.",
                    "format": "uint32",
                    "minimum": 0.0,
                    "type": "integer"
                  }
                },
                "type": "object"
              }
            },
            "required": [
              "spec"
            ],
            "title": "NodeSet",
            "type": "object"
          }
        },
        "served": true,
        "storage": true,
        "subresources": {
          "scale": {
            "labelSelectorPath": ".status.selector",
            "specReplicasPath": ".spec.replicas",
            "statusReplicasPath": ".status.replicas"
          },
          "status": {}
        }
      }
    ]
  }
}
